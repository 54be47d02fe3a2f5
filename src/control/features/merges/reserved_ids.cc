#include "control/features/merges/reserved_ids.h"

#include "control/core/operations/named_lock.h"
#include "control/core/purged_branches.h"
#include "control/features/jobs/program.h"
#include "control/features/merges/merge_program.h"
#include "control/store/documents.h"

namespace helium::merges {
namespace {

constexpr Timeout kReservationTimeout = std::chrono::minutes(2);

Result<json> reserve_in_databases(jobs::Job& job, const std::string& parent_id, const std::string& branch_id,
                                  int64_t count) {
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  HELIUM_ASSIGN(const state::TimelineConfig* timeline, find_listed_branch(*cluster, job.tenant(), branch_id));
  HELIUM_ASSIGN(const control::Catalog catalog, control::load_catalog(*cluster, timeline->id));
  json all{{"reserved", json::array()}, {"skipped", json::array()}};
  for (const auto& [name, database] : catalog.databases) {
    HELIUM_ASSIGN(const PrimaryConnection parent, connect_to_branch(job, parent_id, {name}));
    HELIUM_ASSIGN(const PrimaryConnection branch, connect_to_branch(job, branch_id, {name}));
    const json input{{"job", "reserve_ids"},
                     {"parent", parent.connection.parameters()},
                     {"branch", branch.connection.parameters()},
                     {"count", count}};
    HELIUM_ASSIGN(json result, jobs::run_program(job, input, {&parent.connection, &branch.connection}));
    for (const char* list : {"reserved", "skipped"}) {
      for (json& sequence : result.at(list)) {
        sequence["database_name"] = name;
        all[list].push_back(std::move(sequence));
      }
    }
  }
  return all;
}

}  // namespace

void stage_id_reservation(state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id,
                          const std::string& parent_id, int64_t count) {
  cluster.stage({control::kIdReservationKind, branch_id, to_string(tenant),
                 json_text({{"parent_id", parent_id}, {"count", count}})});
}

Result<json> reserve_ids(control::Engine& engine, const state::Cluster& cluster, const TenantId& tenant,
                         const std::string& branch_id) {
  const control::NamedLock named_lock("reserve ids " + branch_id, kReservationTimeout);
  if (!named_lock) return fail(kObjectLocked, "another request is reserving the ids of this branch");
  HELIUM_ASSIGN(const json wanted, control::load_document<json>(cluster, control::kIdReservationKind, branch_id));
  if (wanted.is_null()) return json();
  HELIUM_ASSIGN(jobs::JobRecord job,
                jobs::start_job(engine, {.tenant = tenant, .kind = "reserve"}, [=](jobs::Job& running) {
                  return reserve_in_databases(running, wanted.at("parent_id").get<std::string>(), branch_id,
                                              wanted.at("count").get<int64_t>());
                }));
  HELIUM_ASSIGN(job, jobs::find_job(tenant, job.id, kReservationTimeout));
  jobs::cancel_job(tenant, job.id);
  jobs::delete_job(tenant, job.id);
  HELIUM_TRY(cluster.state().put({{control::kIdReservationKind, branch_id}}));
  if (job.status == jobs::JobStatus::kFinished) return job.result;
  return fail(kNotAllowed, job.error.empty() ? "it took too long" : job.error);
}

}  // namespace helium::merges
