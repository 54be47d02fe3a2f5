#include "control/features/jobs/row_history.h"

#include <fmt/format.h>

#include "control/core/computes/node_calls.h"
#include "control/features/jobs/program.h"
#include "control/features/jobs/row_versions.h"
#include "control/features/jobs/states.h"
#include "control/store/documents.h"
#include "control/store/history_timelines.h"

namespace helium::jobs {
namespace {

// The number of states that a search may read in addition to one for each version.
constexpr size_t kExtraReadsMax = 100;
constexpr size_t kHistoryBytesMax = 8 << 20;

RowInState parse_row(const json& read) {
  RowInState row{.has_table = !read.at("table").is_null(), .next_xid = read.at("next_xid").get<uint64_t>()};
  if (read.at("row").is_null()) return row;
  row.xmin = read.at("row").at("xmin").get<uint64_t>();
  row.xmax = read.at("row").at("xmax").get<uint64_t>();
  row.fields.emplace();
  for (const json& each : read.at("row").at("fields")) {
    RowField field{.name = each.at("name").get<std::string>(), .value = {}, .digest = each.value("digest", "")};
    if (!each.at("value").is_null()) field.value = each.at("value").get<std::string>();
    row.fields->emplace(each.at("number").get<int>(), std::move(field));
  }
  return row;
}

// Reads the row through a new static compute for each state.
class ComputeRowSource : public RowSource {
 public:
  ComputeRowSource(Job& job, const RowHistoryRequest& request, Lsn branch_start)
      : job_(job), request_(request), branch_start_(branch_start) {}

  // Reads the newest state, which decides the database, and the identity of the table and its key columns.
  Result<RowInState> read_newest(json& result) {
    HELIUM_ASSIGN(StateCompute compute, StateCompute::start(job_, request_.newest.state));
    HELIUM_ASSIGN(const Connection connection, compute.connect(request_.login));
    HELIUM_ASSIGN(const json read, read_through(connection));
    compute.remove();
    database_ = connection.login.database;
    table_ = read.at("table");
    result.update({{"database_name", database_}, {"role_name", connection.login.role}, {"columns", json::array()}});
    for (const json& column : table_.at("columns")) {
      result["columns"].push_back({{"name", column.at("name")}, {"type", column.at("type")}});
      names_[column.at("number").get<int>()] = column.at("name").get<std::string>();
    }
    return parse_row(read);
  }

  Lsn branch_start() const override { return branch_start_; }

  Result<std::optional<Lsn>> state_at(Lsn lsn) override {
    HELIUM_TRY(job_.check_not_canceled());
    if (lsn < request_.oldest_lsn) return std::nullopt;
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_.engine().borrow_cluster());
    HELIUM_ASSIGN(const State state, in_history(*cluster, lsn));
    const state::TimelineConfig& timeline = *cluster->config.find_timeline({state.tenant, state.timeline});
    if (lsn < timeline.first_copy_lsn.value_or(timeline.start_lsn)) return std::nullopt;
    const Result<State> leased = lease_state(*cluster, state);
    if (leased) return leased->lsn;
    if (leased.error().code == kInvalidRequest) return std::nullopt;
    return fail(leased.error());
  }

  Result<RowInState> read(Lsn lsn) override {
    job_.set_progress({"history", fmt::format("reading the row at LSN {}", to_string(lsn)), ++reads_});
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_.engine().borrow_cluster());
    HELIUM_ASSIGN(const State state, in_history(*cluster, lsn));
    HELIUM_ASSIGN(StateCompute compute, StateCompute::start(job_, state));
    RowInState row{.has_table = false};
    const bool has_database = database_ == "postgres" || compute.catalog().databases.contains(database_);
    if (has_database && !compute.catalog().roles.empty()) {
      Result<Connection> connection = compute.connect({database_, request_.login.role});
      if (!connection) return fail(std::move(connection).error().context("in the state at LSN " + to_string(lsn)));
      HELIUM_ASSIGN(const json read, read_through(*connection));
      row = parse_row(read);
    }
    compute.remove();
    return row;
  }

  Result<std::optional<RowCommit>> find_commit(uint64_t xid, Lsn lsn) override {
    HELIUM_TRY(job_.check_not_canceled());
    HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_.engine().borrow_cluster());
    HELIUM_ASSIGN(const State state, in_history(*cluster, lsn));
    HELIUM_ASSIGN(const Transaction found, find_transaction(*cluster, state, xid));
    if (!found.is_committed() || found.after.lsn <= request_.oldest_lsn) return std::nullopt;
    return RowCommit{found.xid, found.after.lsn, found.before.lsn, found.committed_at};
  }

  // Describes a version with the names that the columns have in the newest state.
  json describe(const RowVersion& version) const {
    json view{{"change", version.change}, {"values", nullptr}, {"changed_columns", json::array()},
              {"xid", nullptr},           {"lsn", nullptr},    {"committed_at", nullptr}};
    if (version.commit) view["lsn"] = to_string(version.commit->lsn);
    if (version.commit && version.commit->xid != 0) view["xid"] = version.commit->xid;
    if (version.commit && !version.commit->time.empty()) view["committed_at"] = version.commit->time;
    if (!version.fields) return view;
    view["values"] = json::object();
    for (const auto& [number, field] : *version.fields) {
      if (!names_.contains(number)) continue;
      view["values"][names_.at(number)] = field.value ? json(*field.value) : json();
      if (!field.digest.empty()) view["truncated_columns"].push_back(names_.at(number));
    }
    for (const int number : version.changed_columns) {
      if (names_.contains(number)) view["changed_columns"].push_back(names_.at(number));
    }
    return view;
  }

 private:
  Result<State> in_history(const state::Cluster& cluster, Lsn lsn) const {
    const State& newest = request_.newest.state;
    if (cluster.config.find_timeline({newest.tenant, newest.timeline}) == nullptr)
      return fail(kObjectNotFound, "the branch was deleted");
    return state_in_history(*cluster.config.find_tenant(newest.tenant), newest, lsn);
  }

  Result<json> read_through(const Connection& connection) {
    json input{
        {"job", "row"}, {"connection", connection.parameters()}, {"table", request_.table}, {"key", request_.key}};
    if (!table_.is_null()) input["newest"] = table_;
    return run_program(job_, input, {&connection});
  }

  Job& job_;
  const RowHistoryRequest& request_;
  const Lsn branch_start_;
  std::string database_;
  json table_;  // The table in the newest state, as the program describes it.
  std::map<int, std::string> names_;
  uint64_t reads_ = 0;
};

Result<json> list_versions(Job& job, const RowHistoryRequest& request, Lsn branch_start) {
  json result{{"versions", json::array()}};
  job.set_progress({"history", "reading the row"});
  ComputeRowSource source(job, request, branch_start);
  HELIUM_ASSIGN(RowInState newest, source.read_newest(result));
  job.publish(result);
  size_t bytes = 0;
  const auto add_version = [&](const RowVersion& version) {
    result["versions"].push_back(source.describe(version));
    job.publish(result);
    bytes += json_text(result["versions"].back()).size();
    return result["versions"].size() < request.versions_max && bytes < kHistoryBytesMax;
  };
  HELIUM_ASSIGN(const std::string end, find_row_versions(source, request.newest.state.lsn, std::move(newest),
                                                         request.versions_max + kExtraReadsMax, add_version));
  result["end"] = end;
  return result;
}

}  // namespace

Result<JobRecord> start_row_history(control::Engine& engine, const state::Cluster& cluster,
                                    const RowHistoryRequest& request) {
  const State& newest = request.newest.state;
  const state::TenantConfig& tenant = *cluster.config.find_tenant(newest.tenant);
  const Lsn branch_start = state::first_timeline_of(tenant, *tenant.find_timeline(newest.timeline)).start_lsn;
  return start_job(engine,
                   {.tenant = request.newest.state.tenant,
                    .kind = kRowHistoryKind,
                    .request = {{"state", describe_state(cluster, request.newest)},
                                {"oldest_lsn", to_string(request.oldest_lsn)},
                                {"table", request.table},
                                {"key", request.key}},
                    .key_id = request.key_id},
                   [request, branch_start](Job& job) { return list_versions(job, request, branch_start); });
}

}  // namespace helium::jobs
