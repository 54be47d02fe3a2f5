#include "control/features/jobs/diffs.h"

#include <fmt/format.h>
#include <future>

#include "control/clients/storage_api.h"
#include "control/core/storage_errors.h"
#include "control/features/jobs/program.h"
#include "control/store/documents.h"

namespace helium::jobs {
namespace {

constexpr const char* kScriptFileName = "diff.sql";
constexpr Timeout kComparisonTimeout = std::chrono::minutes(10);

JobRecord diff_record(const state::Cluster& cluster, const DiffRequest& request) {
  json from = describe_state(cluster, request.from);
  from["is_merge_base"] = request.is_from_merge_base;
  return {.tenant = request.to.state.tenant,
          .kind = kDiffKind,
          .request = {{"from", from},
                      {"to", describe_state(cluster, request.to)},
                      {"full", request.is_full},
                      {"schema_only", request.is_schema_only}},
          .key_id = request.key_id};
}

Result<Connection> connect_to_side(const StateCompute& compute, const Login& login, const char* side) {
  Result<Connection> connection = compute.connect(login);
  if (!connection) return fail(std::move(connection).error().context(fmt::format("in the {} state", side)));
  return connection;
}

Result<json> compare_states(Job& job, DiffRequest request) {
  json result = json::object();
  if (request.find_from) {
    HELIUM_TRY(request.find_from(job, request));
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
    result["from"] = describe_state(*cluster, request.from);
    result["from"]["is_merge_base"] = request.is_from_merge_base;
  }
  job.set_progress({"start", "starting a read-only compute for each state"});
  // If no thread is available, get() starts the second compute.
  auto starting = std::async([&] { return StateCompute::start(job, request.to.state); });
  HELIUM_ASSIGN(const StateCompute first, StateCompute::start(job, request.from.state));
  HELIUM_ASSIGN(const StateCompute second, starting.get());
  HELIUM_ASSIGN(const Connection to, connect_to_side(second, request.login, "second"));
  // Without a requested role, each side uses the owner that the database had in that state.
  HELIUM_ASSIGN(const Connection from, connect_to_side(first, {to.login.database, request.login.role}, "first"));
  result.update({{"database_name", to.login.database}, {"role_name", to.login.role}});
  job.publish(result);

  HELIUM_TRY(job.check_not_canceled());
  job.set_progress({"blocks", "finding the changed blocks"});
  // Even a full diff needs the response, because it tells which objects existed at the fork.
  HELIUM_ASSIGN(const json blocks, find_changed_blocks(job, request.from.state, request.to.state));
  HELIUM_TRY(write_input(job, kChangedBlocksFileName, json_text(blocks)));
  const bool is_undo = request.purpose == DiffPurpose::kUndo;
  const auto respond = [&](const json& rows) { return match_rows(job, request.from.state, request.to.state, rows); };
  HELIUM_ASSIGN(const json summary, run_program(job,
                                                {{"job", "diff"},
                                                 {"a", from.parameters()},
                                                 {"b", to.parameters()},
                                                 {"output", kDiffFileName},
                                                 {"changed_blocks", kChangedBlocksFileName},
                                                 {"full", request.is_full},
                                                 {"tables", request.tables},
                                                 {"schema_only", request.is_schema_only},
                                                 {"for_merge", is_undo || request.purpose == DiffPurpose::kMerge},
                                                 {"for_undo", is_undo || request.purpose == DiffPurpose::kRepair},
                                                 {"identities", request.identities},
                                                 {"max_file_bytes", kJobFileBytesMax}},
                                                {&from, &to}, respond));
  ::unlink((job.dir() / kChangedBlocksFileName).c_str());
  result["schema_change_count"] = summary.value("schema_change_count", json(0));
  return result;
}

Result<json> write_script(Job& job, const std::filesystem::path& file) {
  HELIUM_TRY(link_input(job, file, kDiffFileName));
  HELIUM_TRY(run_program(job, {{"job", "sql"}, {"diff_file", kDiffFileName}, {"output", kScriptFileName}}, {}));
  ::unlink((job.dir() / kDiffFileName).c_str());
  return json::object();
}

Result<json> compare_in_pageserver(Job& job, const char* route, const State& a, const State& b, json body) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  body["a"].update(a);
  body["b"].update(b);
  return control::diagnose_outage(
      cluster->config, job.tenant(),
      clients::call_pageserver(cluster->config, "POST", clients::tenant_path(job.tenant()) + route, body,
                               kComparisonTimeout));
}

}  // namespace

Result<json> find_changed_blocks(Job& job, const State& from, const State& to) {
  return compare_in_pageserver(job, "/changed_blocks", from, to, json::object());
}

Result<json> match_rows(Job& job, const State& a, const State& b, const json& request) {
  for (const char* side : {"a", "b"})
    if (!request.contains(side) || !request[side].is_object())
      return fail(ErrorCode::kInternal, "helium_diff sent an invalid request");
  return compare_in_pageserver(job, "/same_rows", a, b, request);
}

json describe_state(const state::Cluster& cluster, const NamedState& named) {
  json view{{"branch_id", named.branch_id},
            {"branch_name", ""},
            {"timeline_id", to_string(named.state.timeline)},
            {"lsn", to_string(named.state.lsn)}};
  const TenantTimelineId id = cluster.state().find_branch(named.branch_id).value_or(TenantTimelineId());
  if (const state::TimelineConfig* branch = cluster.config.find_timeline(id))
    view["branch_name"] = branch->branch.is_listed() ? branch->branch_name : branch->branch.label;
  if (!named.timestamp.empty()) view["timestamp"] = named.timestamp;
  return view;
}

Result<JobRecord> start_diff(control::Engine& engine, const state::Cluster& cluster, const DiffRequest& request) {
  return start_job(engine, diff_record(cluster, request), [request](Job& job) { return compare_states(job, request); });
}

Result<std::string> run_diff(Job& parent, const DiffRequest& request) {
  HELIUM_ASSIGN(std::shared_ptr<state::Cluster> cluster, parent.engine().borrow_cluster());
  JobRecord record = diff_record(*cluster, request);
  cluster.reset();
  return parent.run_child(std::move(record), [&](Job& job) { return compare_states(job, request); });
}

Result<std::filesystem::path> diff_file(const TenantId& tenant, const std::string& id) {
  HELIUM_ASSIGN(const JobRecord record, find_job(tenant, id));
  if (record.status == JobStatus::kFinished) return output_file(tenant, id, kDiffFileName);
  return fail(kObjectConflict,
              fmt::format("the diff has no result, because its status is '{}'", enum_name(record.status)));
}

Result<std::optional<std::filesystem::path>> diff_script(control::Engine& engine, const TenantId& tenant,
                                                         const std::string& id, Timeout wait) {
  HELIUM_ASSIGN(const std::filesystem::path file, diff_file(tenant, id));
  const std::string script_id = id + ".sql";
  if (!find_job(tenant, script_id)) {
    const auto work = [file](Job& job) { return write_script(job, file); };
    const Result<JobRecord> started = start_job(engine, {.tenant = tenant, .kind = "sql", .id = script_id}, work);
    if (!find_job(tenant, script_id)) HELIUM_TRY(started);  // Another request may have started it first.
  }
  HELIUM_ASSIGN(const JobRecord record, find_job(tenant, script_id, wait));
  if (record.status == JobStatus::kRunning) return std::nullopt;
  if (record.status == JobStatus::kFinished) return output_file(tenant, script_id, kScriptFileName);
  delete_job(tenant, script_id);  // The next call tries again.
  return fail(kNotAllowed, "the SQL of the diff could not be written: " + record.error);
}

}  // namespace helium::jobs
