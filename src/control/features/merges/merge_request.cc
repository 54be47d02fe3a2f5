#include "control/features/merges/merge_request.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/sha256.h"
#include "common/state/error_codes.h"
#include "control/store/documents.h"

namespace helium::merges {
namespace {

using enum RequestStatus;

Status refuse_in_status(const MergeRequest& request, std::string_view action) {
  const char* hint = request.needs_job()         ? "Wait until its status changes, or cancel it."
                     : request.status == kFailed ? "Update it to try again."
                     : request.is_open()         ? "Resolve its conflicts first."
                                                 : "Open a new merge request.";
  return fail(kObjectConflict,
              fmt::format("cannot {} the merge request, because its status is '{}'", action, enum_name(request.status)),
              hint);
}

Status check_ready(const MergeRequest& request, int64_t revision, std::string_view action) {
  if (request.is_open() && revision != request.revision) {
    return fail(kObjectConflict, fmt::format("the merge request is at revision {}, not {}", request.revision, revision),
                "Its source, SQL, rules or choices have changed. Review it again.");
  }
  return request.status == kReady ? Status() : refuse_in_status(request, action);
}

Status check_approval(const MergeRequest& request, bool is_target_protected) {
  if (!is_target_protected || request.is_approved()) return {};
  return fail(kPermissionDenied,
              fmt::format("branch '{}' is protected, and no admin has approved this revision of the merge request",
                          request.target_name),
              "Ask an admin to approve it.");
}

Status check_run(const MergeRequest& request, int64_t run) {
  if (request.needs_job() && request.run == run) return {};
  return fail(ErrorCode::kCanceled, "the merge request has changed since this job started");
}

void begin_run(MergeRequest& request, RequestStatus status) {
  request.status = status;
  request.error.clear();
  ++request.run;
}

void end_run(MergeRequest& request, RequestStatus status) {
  request.status = request.wants_close && status != kMerged ? kClosed : status;
  request.may_have_committed = request.wants_cancel = request.wants_close = false;
  if (status != kMerged) request.merged = {};
  ++request.run;
}

void end_as_merged(MergeRequest& request, state::UnixMillis now) {
  request.merged.at = now;
  request.error.clear();
  end_run(request, kMerged);
}

// A request for some tables cannot have a migration, so a hint that recommends one must name a command that can.
void adapt_migration_hints(const MergeRequest& request, json& result) {
  if (request.tables.empty() || !result.contains("problems")) return;
  constexpr std::string_view kOption = "--migration FILE";
  const char* const usable = request.kind == RequestKind::kRestoreTable ? "'helium undo transaction --migration FILE'"
                                                                        : "--migration FILE and without --table";
  for (json& problem : result["problems"]) {
    std::string hint = problem.value("hint", "");
    if (const size_t at = hint.find(kOption); at != hint.npos)
      problem["hint"] = hint.replace(at, kOption.size(), usable);
  }
}

void keep_result(MergeRequest& request, json result, const std::string& job_id) {
  adapt_migration_hints(request, result);
  if (result.value("outcome", "") == "merged") request.identities = result.value("identities", MergedIdentities());
  for (const char* field : {"scripts", "diff_digest", "effects_digest", "identities", "unused_resolutions"})
    result.erase(field);
  request.result = std::move(result);
  request.report_job_id = job_id;
}

// Ends a run in which helium_diff has changed nothing, and has said why.
void end_as_blocked(MergeRequest& request) {
  const json problems = request.result.value("problems", json::array());
  const json first = problems.empty() ? json::object() : problems[0];
  request.error = first.value("message", "the merge is blocked");
  const std::string kind = first.value("kind", "");
  const bool is_outdated =
      kind == "base_changed" || kind == "diff_changed" || kind == "effects_changed" || kind == "conflict_ended";
  end_run(request, is_outdated ? kFailed : kConflicts);
}

}  // namespace

int64_t MergeRequest::conflict_count() const {
  return result.contains("totals") ? result["totals"].value("unresolved", int64_t{0}) : 0;
}

bool MergeRequest::merges_rows() const {
  if (kind != RequestKind::kMerge) return true;
  return choices.migration.empty() ? !choices.is_schema_only : choices.has_rows_after_migration;
}

std::string MergeRequest::digest() const {
  json parts{diff_digest,
             effects_digest,
             database,
             role,
             scripts.before,
             scripts.after,
             choices.migration,
             merges_rows(),
             choices.has_no_scripts,
             choices.accepted,
             plan ? plan->rules : json(),
             choices.default_choice};
  for (const auto& [conflict_id, each] : choices.resolutions)
    parts.push_back({conflict_id, each.version, each.choice, each.values});
  const Sha256::Digest sum = Sha256().add(as_bytes(json_text(parts))).finish();
  return hex({reinterpret_cast<const uint8_t*>(sum.data()), sum.size()});
}

Error target_was_replaced(const MergeRequest& request) {
  return {.code = kObjectConflict,
          .message = fmt::format("branch '{}' was reset, restored or upgraded after the merge request was prepared",
                                 request.target_name),
          .hint = "Update the merge request."};
}

MergeRecord record_of(const MergeRequest& request) {
  const Plan& plan = *request.plan;
  MergeRecord record{.request_id = request.id,
                     .source_branch_id = request.source_branch_id,
                     .target_branch_id = request.target_branch_id,
                     .database = request.database,
                     .target_timeline = plan.target_timeline,
                     .target_lsn = plan.target_lsn,
                     .merged_at = request.status == kMerged ? request.merged.at : request.updated_at,
                     .merged = plan.source_lineage,
                     .snapshot = plan.snapshot,
                     .contained = plan.in_source,
                     .lost = plan.lost_in_source,
                     .outcome = request.may_have_committed ? MergeOutcome::kPending : MergeOutcome::kUnknown,
                     .signing_key = request.signing_key};
  if (request.is_partial_merge()) {
    record.origin = std::exchange(record.merged, plan.copy.lineage);
    record.snapshot = plan.copy.state.timeline;
    record.in_origin = std::exchange(record.contained, plan.in_base);
    for (const json& effect : plan.copy.partial_effects)
      if (!effect.value("of_target", false)) record.partial_effects.push_back(effect);
    record.has_migration = !request.choices.migration.empty();
    if (!record.has_migration) record.to_origin = plan.copy.to_source;
  }
  if (request.status == kMerged) record.set_committed(request.identities);
  return record;
}

Status check_choices(const MergeRequest& request, const Choices& choices) {
  const bool has_migration = !choices.migration.empty();
  const char* const problem =
      has_migration + choices.is_schema_only + choices.has_no_scripts > 1
          ? "only one of migration, schema_only and no_scripts may be set"
      : choices.has_rows_after_migration && !has_migration            ? "with_rows needs a migration"
      : has_migration && !request.tables.empty()                      ? "a migration cannot be limited to some tables"
      : choices.is_schema_only && request.kind != RequestKind::kMerge ? "an undo cannot leave out the rows"
                                                                      : nullptr;
  return problem == nullptr ? Status() : fail(kInvalidRequest, problem);
}

Status request_update(MergeRequest& request) {
  if (!request.is_open() || request.status == kMerging) return refuse_in_status(request, "update");
  request.needs_new_plan = true;
  begin_run(request, kPreparing);
  return {};
}

Status change_choices(MergeRequest& request, Choices choices) {
  if (!request.is_open() || request.status == kMerging) return refuse_in_status(request, "change");
  HELIUM_TRY(check_choices(request, choices));
  if (choices == request.choices) return {};
  const auto content = [](const Choices& each) {
    return std::tie(each.migration, each.has_rows_after_migration, each.is_schema_only);
  };
  if (request.plan && content(choices) != content(request.choices)) {
    request.plan->copy = {};
    request.plan->diff_id.clear();
  }
  // Only the preparation of a plan checks the base with all rows of both sides.
  if (request.choices.accepted.contains(kUnclearBase) && !choices.accepted.contains(kUnclearBase))
    request.needs_new_plan = true;
  request.choices = std::move(choices);
  ++request.revision;
  begin_run(request, kPreparing);
  return {};
}

Status approve(MergeRequest& request, int64_t revision, Signature approver) {
  HELIUM_TRY(check_ready(request, revision, "approve"));
  request.approved_revision = revision;
  request.approved_digest = request.digest();
  request.approved = std::move(approver);
  return {};
}

Status request_merge(MergeRequest& request, int64_t revision, bool is_target_protected, const std::string& user) {
  HELIUM_TRY(check_ready(request, revision, "apply"));
  HELIUM_TRY(check_approval(request, is_target_protected));
  request.merged.by = user;
  begin_run(request, kMerging);
  return {};
}

Status request_cancel(MergeRequest& request) {
  if (!request.needs_job()) return {};
  if (request.may_have_committed) {
    request.wants_cancel = true;
    return {};
  }
  request.error =
      request.status == kMerging ? "the merge was canceled, and nothing was changed" : "the preparation was canceled";
  end_run(request, request.status == kMerging ? kReady : kFailed);
  return {};
}

Status request_close(MergeRequest& request) {
  if (request.status == kMerged) return refuse_in_status(request, "close");
  if (request.may_have_committed)
    request.wants_cancel = request.wants_close = true;
  else if (request.is_open())
    end_run(request, kClosed);
  return {};
}

Status record_plan(MergeRequest& request, int64_t run, Plan plan) {
  HELIUM_TRY(check_run(request, run));
  if (const std::optional<Plan>& old = request.plan;
      old && (old->source != plan.source || old->base != plan.base || old->target_timeline != plan.target_timeline ||
              old->rules != plan.rules)) {
    ++request.revision;
    request.result = nullptr;
    request.report_job_id.clear();
  }
  request.plan = std::move(plan);
  request.needs_new_plan = false;
  return {};
}

Status record_rehearsal(MergeRequest& request, int64_t run, json result, const std::string& job_id) {
  HELIUM_TRY(check_run(request, run));
  // If the revision was rehearsed before, a user may have reviewed another diff, other scripts, or other conflicts
  // than those that the default choice decides now.
  bool has_changed =
      !request.choices.default_choice.empty() && result.value("totals", json::object()).value("conflicts", 0) > 0;
  has_changed |= request.choices.default_choice == "target";  // The change of a conflict that has ended is now written.
  const std::string diff_digest = result.value("diff_digest", "");
  has_changed |= std::exchange(request.diff_digest, diff_digest) != diff_digest;
  // A blocked rehearsal has not got as far as the code, and its revision cannot be approved.
  if (const std::string effects_digest = result.value("effects_digest", ""); result.value("outcome", "") == "ready") {
    const std::string previous = std::exchange(request.effects_digest, effects_digest);
    has_changed |= previous != effects_digest && !previous.empty();
  }
  // The review shows a resolution only with its conflict. One that stayed could take effect unseen if the conflict
  // returned.
  for (const std::string& id : result.value("unused_resolutions", std::vector<std::string>()))
    has_changed |= request.choices.resolutions.erase(id) > 0;
  const json reported = result.value("scripts", json::object());
  const Scripts scripts{reported.value("before", ""), reported.value("after", "")};
  has_changed |= std::exchange(request.scripts, scripts) != scripts;
  if (has_changed && request.rehearsed_revision == request.revision) ++request.revision;
  request.rehearsed_revision = request.revision;
  const std::string outcome = result.value("outcome", "");
  keep_result(request, std::move(result), job_id);
  if (outcome == "already_merged")
    return record_failure(request, run, "the target's table helium.merges already has a row for this merge request");
  if (outcome == "ready")
    end_run(request, kReady);
  else
    end_as_blocked(request);
  return {};
}

Status record_failure(MergeRequest& request, int64_t run, std::string error, bool needs_update) {
  HELIUM_TRY(check_run(request, run));
  request.error = std::move(error);
  if (!request.may_have_committed) end_run(request, request.status == kMerging && !needs_update ? kReady : kFailed);
  return {};
}

Status record_merge_start(MergeRequest& request, int64_t run, const state::TimelineConfig& target) {
  HELIUM_TRY(check_run(request, run));
  HELIUM_TRY(check_approval(request, target.branch.is_protected));
  if (target.id != request.plan->target_timeline || target.branch.is_closed) return fail(target_was_replaced(request));
  request.may_have_committed = true;
  return {};
}

Status record_merge_result(MergeRequest& request, int64_t run, json result, const std::string& job_id,
                           state::UnixMillis now) {
  HELIUM_TRY(check_run(request, run));
  const std::string outcome = result.value("outcome", "");
  if (outcome == "merged" || outcome == "blocked") keep_result(request, std::move(result), job_id);
  if (outcome == "merged")
    end_as_merged(request, now);
  else if (outcome == "blocked")
    end_as_blocked(request);
  return {};
}

Status record_verification(MergeRequest& request, int64_t run, std::optional<bool> has_committed, state::UnixMillis now,
                           MergedIdentities identities) {
  HELIUM_TRY(check_run(request, run));
  if (!has_committed) {
    request.error = "the merge was interrupted, and the target can no longer tell whether it has committed";
    request.has_unknown_outcome = true;
    end_run(request, kClosed);
  } else if (*has_committed) {
    request.identities = std::move(identities);
    end_as_merged(request, now);
  } else {
    request.error = request.wants_cancel    ? "the merge was canceled, and nothing was changed"
                    : request.error.empty() ? "the merge was interrupted, and nothing was changed"
                                            : "the merge has failed, and nothing was changed: " + request.error;
    end_run(request, kReady);
  }
  return {};
}

}  // namespace helium::merges
