#include "control/features/merges/merge_program.h"

#include <fmt/format.h>
#include <unistd.h>

#include "control/core/branch_rules.h"
#include "control/features/jobs/diffs.h"
#include "control/features/jobs/program.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"

namespace helium::merges {
namespace {

constexpr const char* kReviewedReportFileName = "reviewed.db";
constexpr const char* kUnusedReportFileName = "unused.db";

json resolutions_input(const Choices& choices) {
  json list = json::array();
  for (const auto& [id, each] : choices.resolutions) {
    list.push_back({{"id", id}, {"version", each.version}, {"choice", each.choice}});
    if (!each.values.is_null()) list.back()["values"] = each.values;
  }
  return list;
}

json common_input(const char* job, const MergeRequest& request, const jobs::Connection& target) {
  const Plan& plan = *request.plan;
  return {{"job", job},
          {"target", target.parameters()},
          {"mode", "commit"},
          {"request_id", request.id},
          {"source",
           {{"branch_id", request.source_branch_id},
            {"timeline_id", to_string(plan.source.timeline)},
            {"lsn", to_string(plan.source.lsn)}}},
          {"undo", request.kind != RequestKind::kMerge},
          {"base_lsn", to_string(plan.base.lsn)},
          {"reverted_xid", plan.reverted_xid},
          {"migration", request.choices.migration}};
}

// Returns the identities from the start of the diff, which is the copy of the base if there is a migration.
json identities_input(const MergeRequest& request, const Plan& plan, const Identities& from_base) {
  return request.kind == RequestKind::kMerge ? json(compose(plan.copy.to_base, from_base)) : json();
}

}  // namespace

Result<state::TenantConfig*> find_project(state::Cluster& cluster, const TenantId& id) {
  state::TenantConfig* tenant = cluster.config.find_tenant(id);
  if (tenant == nullptr || tenant->project.deleted) return fail(kObjectNotFound, "the project was deleted");
  return tenant;
}

Result<const state::TimelineConfig*> find_listed_branch(state::Cluster& cluster, const TenantId& tenant_id,
                                                        const std::string& branch_id) {
  HELIUM_ASSIGN(state::TenantConfig * tenant, find_project(cluster, tenant_id));
  const state::TimelineConfig* branch = control::find_branch_by_id(*tenant, branch_id);
  if (branch != nullptr && branch->branch.is_listed()) return branch;
  return fail(kObjectNotFound,
              fmt::format("branch '{}' was deleted", branch != nullptr ? branch->branch.label : branch_id),
              "Recover it, or close the merge request.");
}

Result<PrimaryConnection> connect_to_branch(jobs::Job& job, const std::string& branch_id, const jobs::Login& login) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const state::TimelineConfig* branch, find_listed_branch(*cluster, job.tenant(), branch_id));
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints,
                control::endpoints_on(*cluster, {job.tenant(), branch->id}));
  const state::Endpoint* primary = state::primary_among(endpoints, branch->id);
  if (primary == nullptr) {
    return fail(kNotAllowed, fmt::format("branch '{}' has no read_write endpoint", branch->branch_name),
                "Create one first.");
  }
  HELIUM_ASSIGN(jobs::Connection connection, jobs::connect_to_primary(*cluster, *primary, login));
  return PrimaryConnection{*primary, std::move(connection)};
}

Result<jobs::State> lease_source(const state::Cluster& cluster, const Plan& plan) {
  Result<jobs::State> source = jobs::lease_state(cluster, plan.source);
  const state::TimelineConfig* snapshot = cluster.config.find_timeline({plan.source.tenant, plan.snapshot});
  if (source || snapshot == nullptr) return source;
  return jobs::lease_state(cluster, {plan.source.tenant, snapshot->id, snapshot->start_lsn});
}

Status provide_diff(jobs::Job& job, const MergeRequest& request, Plan& plan) {
  if (!plan.diff_id.empty() && jobs::diff_file(request.tenant, plan.diff_id)) return {};
  const bool has_migration = !request.choices.migration.empty();
  jobs::DiffRequest diff{
      .from = {has_migration ? plan.copy.state : plan.base, plan.base_branch_id},
      .to = {plan.source, request.source_branch_id, request.timestamp},
      .login = {request.database, request.role},
      .tables = request.tables,
      .is_schema_only = has_migration && !request.merges_rows(),
      .is_from_merge_base = request.kind == RequestKind::kMerge,
      .purpose = request.kind == RequestKind::kMerge ? jobs::DiffPurpose::kMerge : jobs::DiffPurpose::kUndo,
      .identities = identities_input(request, plan, plan.to_source),
      .key_id = request.creator_key_id};
  {
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
    HELIUM_ASSIGN(diff.to.state, lease_source(*cluster, plan));
    Result<jobs::State> base = jobs::lease_state(*cluster, diff.from.state);
    if (!base) return fail(std::move(base).error().context("could not read the base of the merge"));
    diff.from.state = *base;
  }
  HELIUM_ASSIGN(plan.diff_id, jobs::run_diff(job, diff));
  HELIUM_ASSIGN(const jobs::JobRecord record, jobs::find_job(request.tenant, plan.diff_id));
  plan.has_schema_changes = record.result.value("schema_change_count", 0) > 0;
  return {};
}

Result<MergeRun> MergeRun::prepare(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target,
                                   Mode mode, bool is_reviewed) {
  const Plan& plan = *request.plan;
  const Choices& choices = request.choices;
  MergeRun run(job, target);
  run.base_state_ = choices.migration.empty() ? plan.base : plan.copy.state;
  HELIUM_ASSIGN(run.files_[jobs::kDiffFileName], jobs::diff_file(request.tenant, plan.diff_id));
  json& input = run.input_ = common_input("merge", request, target);
  input.update({{"diff_file", jobs::kDiffFileName}, {"rows", request.merges_rows()}, {"accept", choices.accepted}});
  if (mode == Mode::kCopyOfBase) {
    input.update({{"report_file", kUnusedReportFileName}, {"target_is_base", true}});
    return run;
  }
  input.update({{"report_file", kReportFileName},
                {"base_is_ancestor", plan.is_base_in_target && choices.migration.empty()},
                {"fork", plan.fork},
                {"base_request_id", plan.base_request_id},
                {"identities", identities_input(request, plan, plan.to_target)},
                {"migration_changes_schema", plan.copy.has_other_schema},
                {"partial_effects", choices.migration.empty() ? plan.partial_effects : plan.copy.partial_effects},
                {"rules", plan.rules},
                {"planted_bug", choices.planted_bug},
                {"resolutions", resolutions_input(choices)},
                {"default_choice", choices.default_choice.empty() ? json() : json(choices.default_choice)}});
  if (mode == Mode::kRehearse) input["mode"] = "rehearse";
  if (mode == Mode::kCommit) {
    input.update({{"expected_diff_digest", request.diff_digest},
                  {"expected_effects_digest", request.effects_digest},
                  {"signing_key", request.signing_key},
                  {"locks", request.result.value("locks", json::array())}});
    input["scripts"] = {{"before", request.scripts.before}, {"after", request.scripts.after}};
  }
  if (choices.has_no_scripts) input["scripts"] = json::object();
  if (is_reviewed && !choices.default_choice.empty()) {
    const Result<std::filesystem::path> report =
        jobs::output_file(request.tenant, request.report_job_id, kReportFileName);
    if (!report) {
      return fail(kObjectConflict, "the conflicts that were approved are no longer stored",
                  "Update the merge request, and ask for a new approval.");
    }
    run.files_[kReviewedReportFileName] = *report;
    input["reviewed_report_file"] = kReviewedReportFileName;
  }
  if (choices.migration.empty()) HELIUM_TRY(run.describe_base(request));
  return run;
}

// The job compares the target's rows with those of the base, to find out whether a migration has missed any.
Status MergeRun::describe_base(const MergeRequest& request) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_->engine().borrow_cluster());
  HELIUM_ASSIGN(const jobs::State base, jobs::lease_state(*cluster, request.plan->base));
  if (request.plan->has_schema_changes || !request.plan->partial_effects.empty()) HELIUM_TRY(start_base());
  HELIUM_ASSIGN(const jobs::State now, jobs::resolve_state(*cluster, request.tenant, request.target_branch_id));
  HELIUM_ASSIGN(const json blocks, jobs::find_changed_blocks(*job_, base, now));
  if (!base_ && blocks.at("all_blocks") == true) HELIUM_TRY(start_base());
  input_["changed_blocks"] = jobs::kChangedBlocksFileName;
  return jobs::write_input(*job_, jobs::kChangedBlocksFileName, json_text(blocks));
}

Status MergeRun::start_base() {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_->engine().borrow_cluster());
  HELIUM_ASSIGN(const jobs::State base, jobs::lease_state(*cluster, base_state_));
  HELIUM_ASSIGN(jobs::StateCompute compute, jobs::StateCompute::start(*job_, base));
  HELIUM_ASSIGN(base_, base_compute_.emplace(std::move(compute)).connect(target_->login));
  input_["base"] = base_->parameters();
  return {};
}

Result<json> MergeRun::match_rows(const json& request) const {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_->engine().borrow_cluster());
  const state::TimelineConfig* timeline = cluster->config.find_timeline({job_->tenant(), target_->timeline});
  if (timeline == nullptr) return fail(kObjectNotFound, "the target was deleted");
  HELIUM_ASSIGN(const clients::BranchPoint now,
                clients::choose_branch_point(cluster->config, job_->tenant(), *timeline, {}));
  HELIUM_TRY(clients::wait_for_ingest(cluster->config, {job_->tenant(), timeline->id}, now.lsn));
  return jobs::match_rows(*job_, base_state_, {job_->tenant(), timeline->id, now.lsn}, request);
}

Result<json> MergeRun::run(const json& more_input) {
  for (const auto& [name, file] : files_) HELIUM_TRY(jobs::link_input(*job_, file, name));
  input_.update(more_input);
  std::vector<const jobs::Connection*> connections{target_};
  if (base_) connections.push_back(&*base_);
  Result<json> result =
      jobs::run_program(*job_, input_, connections, [this](const json& request) { return match_rows(request); });
  for (const char* name : {jobs::kDiffFileName, kReviewedReportFileName, kUnusedReportFileName})
    ::unlink((job_->dir() / name).c_str());
  // Only the job sees the target's changes of the schema, which can also make it need the base's rows.
  if (!result || base_ || result->value("/problems/0/kind"_json_pointer, "") != "needs_base") return result;
  HELIUM_TRY(start_base());
  return run();
}

Result<json> run_migration(jobs::Job& job, const MergeRequest& request, const jobs::Connection& copy) {
  json input = common_input("migrate", request, copy);
  input["partial_effects"] = request.plan->partial_effects;
  return jobs::run_program(job, input, {&copy});
}

std::set<std::string> MergeLog::request_ids() const {
  std::set<std::string> ids;
  for (const auto& [id, xid] : xids) ids.insert(id);
  return ids;
}

Result<MergeLog> read_merge_log(jobs::Job& job, const jobs::Connection& connection, const MergeRequest* awaited) {
  json input{{"job", "merges"}, {"target", connection.parameters()}};
  if (awaited != nullptr) input.update({{"wait_for", awaited->id}, {"signing_key", awaited->signing_key}});
  HELIUM_ASSIGN(const json result, jobs::run_program(job, input, {&connection}));
  MergeLog log;
  for (const json& row : result.at("merges")) {
    log.xids[row.at("request_id").get_to(log.last_request_id)] = row.at("xid").get<uint64_t>();
    const Result<TimelineId> source = parse_timeline_id(row.at("source_timeline_id").get<std::string>());
    if (row.at("kind") != "merge" || !source) continue;
    const auto lsn_of = [&](const char* name) { return parse_lsn(row.at(name).get<std::string>()).value_or(Lsn()); };
    log.rows.push_back({log.last_request_id, lsn_of("lsn"), {job.tenant(), *source, lsn_of("source_lsn")}});
  }
  if (result.contains("identities")) log.awaited = result["identities"].get<MergedIdentities>();
  return log;
}

Result<MergedIdentities> read_merge_identities(jobs::Job& job, const jobs::Connection& connection,
                                               const MergeRecord& record) {
  const json input{{"job", "merges"},
                   {"target", connection.parameters()},
                   {"identities_of", record.request_id},
                   {"signing_key", record.signing_key}};
  HELIUM_ASSIGN(const json result, jobs::run_program(job, input, {&connection}));
  if (!result.contains("identities"))
    return fail(kObjectNotFound, fmt::format("the row of {} in helium.merges was deleted", record.request_id));
  return result["identities"].get<MergedIdentities>();
}

}  // namespace helium::merges
