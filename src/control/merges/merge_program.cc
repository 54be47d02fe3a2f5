#include "control/merges/merge_program.h"

#include <fmt/format.h>
#include <unistd.h>

#include "control/core/branch_rules.h"
#include "control/jobs/diffs.h"
#include "control/jobs/program.h"

namespace helium::merges {
namespace {

constexpr const char* kReviewedReportFileName = "reviewed.db";

json resolutions_input(const Choices& choices) {
  json list = json::array();
  for (const auto& [id, each] : choices.resolutions) {
    list.push_back({{"id", id}, {"version", each.version}, {"choice", each.choice}});
    if (!each.values.is_null()) list.back()["values"] = each.values;
  }
  return list;
}

json text_or_null(const std::string& text) { return text.empty() ? json() : json(text); }

}  // namespace

Result<state::TenantConfig*> find_project(state::Cluster& cluster, const TenantId& id) {
  state::TenantConfig* tenant = cluster.config.find_tenant(id);
  if (tenant == nullptr || tenant->project.deleted) return fail(control::kObjectNotFound, "the project was deleted");
  return tenant;
}

Result<const state::TimelineConfig*> find_listed_branch(state::Cluster& cluster, const TenantId& tenant_id,
                                                        const std::string& branch_id) {
  HELIUM_ASSIGN(state::TenantConfig * tenant, find_project(cluster, tenant_id));
  const state::TimelineConfig* branch = control::find_branch_by_id(*tenant, branch_id);
  if (branch != nullptr && branch->branch.is_listed()) return branch;
  return fail(control::kObjectNotFound,
              fmt::format("branch '{}' was deleted", branch != nullptr ? branch->branch.label : branch_id),
              "Recover it, or close the merge request.");
}

Result<PrimaryConnection> connect_to_branch(jobs::Job& job, const std::string& branch_id, const jobs::Login& login) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const state::TimelineConfig* branch, find_listed_branch(*cluster, job.tenant(), branch_id));
  const std::vector<control::Endpoint> endpoints = control::endpoints_on(*cluster, {job.tenant(), branch->id});
  const control::Endpoint* primary = control::primary_among(endpoints, branch->id);
  if (primary == nullptr) {
    return fail(control::kNotAllowed, fmt::format("branch '{}' has no read_write endpoint", branch->branch_name),
                "Create one first.");
  }
  HELIUM_ASSIGN(jobs::Connection connection, jobs::connect_to_primary(*cluster, *primary, login));
  return PrimaryConnection{*primary, std::move(connection)};
}

Result<std::string> provide_diff(jobs::Job& job, const MergeRequest& request, const Plan& plan) {
  if (!plan.diff_id.empty() && jobs::diff_file(request.tenant, plan.diff_id)) return plan.diff_id;
  jobs::DiffRequest diff{.from = {plan.base, plan.base_branch_id},
                         .to = {plan.source, request.source_branch_id, request.timestamp},
                         .login = {request.database, request.role},
                         .tables = request.tables,
                         .is_from_merge_base = request.kind == RequestKind::kMerge,
                         .is_for_merge = true,
                         .key_id = request.creator_key_id};
  {
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
    Result<jobs::State> source = jobs::lease_state(*cluster, plan.source);
    // The source's own timeline may no longer retain the state.
    if (const state::TimelineConfig* snapshot = cluster->config.find_timeline({request.tenant, plan.snapshot});
        !source && snapshot != nullptr)
      source = jobs::lease_state(*cluster, {request.tenant, snapshot->id, snapshot->start_lsn});
    HELIUM_ASSIGN(diff.to.state, std::move(source));
    Result<jobs::State> base = jobs::lease_state(*cluster, plan.base);
    if (!base) return fail(std::move(base).error().context("could not read the base of the merge"));
    diff.from.state = *base;
  }
  return jobs::run_diff(job, diff);
}

Result<json> prepare_merge_input(jobs::Job& job, const MergeRequest& request, const jobs::Connection& target,
                                 MergeMode mode, bool is_reviewed) {
  const Plan& plan = *request.plan;
  const Choices& choices = request.choices;
  HELIUM_ASSIGN(const std::filesystem::path diff_file, jobs::diff_file(request.tenant, plan.diff_id));
  HELIUM_TRY(jobs::link_input(job, diff_file, jobs::kDiffFileName));
  json input{{"job", "merge"},
             {"diff_file", jobs::kDiffFileName},
             {"report_file", kReportFileName},
             {"target", target.parameters()},
             {"mode", mode == MergeMode::kCommit ? "commit" : "rehearse"},
             {"request_id", request.id},
             {"undo", request.kind != RequestKind::kMerge},
             {"source",
              {{"branch_id", request.source_branch_id},
               {"timeline_id", to_string(plan.source.timeline)},
               {"lsn", to_string(plan.source.lsn)}}},
             {"generation", plan.generation},
             {"base_is_ancestor", plan.is_base_in_target},
             {"fork", plan.fork},
             {"expected_previous", text_or_null(plan.previous_request_id)},
             {"resolutions", resolutions_input(choices)},
             {"default_choice", text_or_null(choices.default_choice)}};
  if (mode == MergeMode::kCommit)
    input.update({{"expected_diff_digest", request.diff_digest}, {"expected_code_digest", request.code_digest}});
  if (mode == MergeMode::kCommit || !choices.scripts.are_generated)
    input["scripts"] = {{"before", choices.scripts.before}, {"after", choices.scripts.after}};
  if (is_reviewed && !choices.default_choice.empty()) {
    const Result<std::filesystem::path> report =
        jobs::output_file(request.tenant, request.report_job_id, kReportFileName);
    if (!report || !jobs::link_input(job, *report, kReviewedReportFileName)) {
      return fail(control::kObjectConflict, "the conflicts that were approved are no longer stored",
                  "Update the merge request, and ask for a new approval.");
    }
    input["reviewed_report_file"] = kReviewedReportFileName;
  }
  return input;
}

Result<json> run_merge(jobs::Job& job, const json& input, const jobs::Connection& target) {
  Result<json> result = jobs::run_program(job, input, {&target});
  for (const char* name : {jobs::kDiffFileName, kReviewedReportFileName}) ::unlink((job.dir() / name).c_str());
  return result;
}

Result<json> read_merges(jobs::Job& job, const jobs::Connection& connection) {
  HELIUM_ASSIGN(const json result,
                jobs::run_program(job, {{"job", "merges"}, {"target", connection.parameters()}}, {&connection}));
  return result.at("merges");
}

Result<json> find_committed_merge(jobs::Job& job, const jobs::Connection& primary, const std::string& request_id) {
  const json input{{"job", "merges"}, {"target", primary.parameters()}, {"request_id", request_id}};
  HELIUM_ASSIGN(const json result, jobs::run_program(job, input, {&primary}));
  return result.at("committed") == true ? result.at("record") : json();
}

}  // namespace helium::merges
