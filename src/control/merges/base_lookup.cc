#include "control/merges/base_lookup.h"

#include "control/merges/merge_program.h"
#include "control/merges/merge_store.h"

namespace helium::merges {
namespace {

Result<std::set<std::string>> merges_in_state(jobs::Job& job, const jobs::State& state, const jobs::Login& login) {
  job.set_progress({"base", "finding the merge base"});
  HELIUM_ASSIGN(jobs::StateCompute compute, jobs::StateCompute::start(job, state));
  if (login.database != "postgres" && !compute.catalog().databases.contains(login.database))
    return std::set<std::string>();
  HELIUM_ASSIGN(const jobs::Connection connection, compute.connect(login));
  HELIUM_ASSIGN(const json rows, read_merges(job, connection));
  compute.remove();
  return request_ids_of(rows);
}

}  // namespace

std::set<std::string> request_ids_of(const json& rows) {
  std::set<std::string> ids;
  for (const json& row : rows) ids.insert(row.at("request_id").get<std::string>());
  return ids;
}

Result<MergeBase> find_merge_base(jobs::Job& job, const jobs::State& source, const jobs::State& target,
                                  const jobs::Login& login, std::optional<std::set<std::string>> in_target) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, find_project(*cluster, job.tenant()));
  const std::optional<jobs::State> fork = jobs::find_fork(*tenant, source, target);
  if (!fork) return fail(control::kNotAllowed, "the two branches have no common history");
  HELIUM_ASSIGN(std::vector<MergeRecord> records, load_merge_records(*cluster, job.tenant()));
  std::erase_if(records, [&](const MergeRecord& each) { return each.database != login.database; });

  std::set<std::string> in_source;
  if (!merges_of_history(*tenant, records, target, *fork).empty()) {
    HELIUM_ASSIGN(in_source, merges_in_state(job, source, login));
  }
  if (!in_target && !merges_of_history(*tenant, records, source, *fork).empty()) {
    HELIUM_ASSIGN(in_target, merges_in_state(job, target, login));
  }
  return choose_merge_base(*tenant, records, source, in_source, target, in_target.value_or(std::set<std::string>()),
                           *fork);
}

}  // namespace helium::merges
