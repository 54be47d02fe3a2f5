#include "control/core/operations/command_operations.h"

#include <algorithm>
#include <thread>

#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/state/notice.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/named_lock.h"

namespace helium::control {
namespace {

Engine* daemon_engine = nullptr;

constexpr Timeout kConflictTimeout = std::chrono::seconds(30), kConflictPollInterval{20};

// Returns what a command waits for while the operation runs, for a WaitNotice.
std::string describe_wait(const state::ClusterConfig& config, const Operation& operation) {
  if (operation.find_step(StepKind::kPurge)) return "the pageserver to remove layers and WAL";
  if (operation.find_step(StepKind::kPutEndpoint) || operation.find_step(StepKind::kRemoveEndpoint))
    return "the endpoint to be changed";
  if (!operation.find_step(StepKind::kCreateTimeline)) return "the pageserver and the object store";
  const state::TimelineConfig* timeline = config.find_timeline({operation.tenant, operation.steps.front().timeline});
  if (timeline == nullptr || timeline->ancestor_id) return "the pageserver to create the branch";
  return fmt::format("the pageserver to run initdb of PostgreSQL {}", timeline->pg_version);
}

// Runs a stored operation to its end. The caller must hold its submitter lock.
Status run_stored_operation(state::Cluster& cluster, const Operation& operation) {
  if (!operation.is_open()) return {};
  const state::WaitNotice notice(describe_wait(cluster.config, operation));
  const Operation result = daemon_engine->attempt(operation);
  HELIUM_TRY(cluster.refresh());
  if (result.has_failed) return fail(result.error);
  if (!result.is_open()) return {};
  return fail(clients::add_hint(result.error, "The change stays unfinished. Run 'helium start' to finish it."));
}

// Repeats `attempt` while it fails with kObjectLocked and the tenant has an open operation that is not failing.
Status retry_while_busy(const state::Cluster& cluster, const TenantId& tenant, const std::function<Status()>& attempt) {
  const auto deadline = std::chrono::steady_clock::now() + kConflictTimeout;
  std::optional<state::WaitNotice> notice;
  // Try again once after nobody was seen working, because the conflicting operation may just have ended.
  for (bool was_busy = true;; std::this_thread::sleep_for(kConflictPollInterval)) {
    Status status = attempt();
    if (status || status.error().code != kObjectLocked) return status;
    HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant));
    const bool is_busy = std::ranges::any_of(open, [&](const Operation& each) { return each.error.message.empty(); });
    if ((!std::exchange(was_busy, is_busy) && !is_busy) || std::chrono::steady_clock::now() >= deadline) return status;
    if (!notice) notice.emplace("another operation of the project");
  }
}

void print_resumed(const Operation& operation) {
  const Step& step = operation.steps.at(operation.next_step);
  if (step.kind == StepKind::kCreateTimeline)
    print_line("Finishing the creation of timeline {} of tenant {}, which was interrupted ...",
               to_string(step.timeline), to_string(operation.tenant));
  else
    print_line("Finishing operation {} ({}) of tenant {}, which was interrupted ...", operation.id, operation.action,
               to_string(operation.tenant));
}

Status resume_command_operations(state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant));
  Status first_error;
  for (auto operation = open.rbegin(); operation != open.rend(); ++operation) {
    if (!operation->is_command) continue;
    const NamedLock lock(submitter_lock_name(operation->id), Timeout(0));
    const Result<Operation> current = load_operation(cluster, operation->id);
    if (!lock || !current || !current->is_open()) continue;  // Its command is still running, or has just finished.
    if (!current->is_process_command() || current->steps.front().kind == StepKind::kSuspend) print_resumed(*current);
    const Status done = run_stored_operation(cluster, *current);
    // An interrupted start normally ends as failed, which is no error of the current command.
    if (!current->is_process_command()) keep_first_error(first_error, done);
  }
  return first_error;
}

// Finishes the creations that have no operation, such as those that the restore of a cluster plans.
Status finish_creations_without_operation(state::Cluster& cluster, const TenantId& tenant_id) {
  std::vector<TimelineId> unfinished;
  if (const state::TenantConfig* tenant = cluster.config.find_tenant(tenant_id)) {
    for (const state::TimelineConfig& timeline : tenant->timelines) {
      if (timeline.creation && check_not_busy(cluster, tenant_id, &timeline)) unfinished.push_back(timeline.id);
    }
  }
  Status first_error;
  for (const TimelineId& id : unfinished) {
    const auto plan = [&](Operation& operation, state::Instant) -> Status {
      state::TimelineConfig* timeline = cluster.config.find_timeline({tenant_id, id});
      if (timeline == nullptr || !timeline->creation) return {};
      plan_creation(operation, *timeline);
      print_resumed(operation);
      return {};
    };
    keep_first_error(first_error, run_command_operation(cluster, {.tenant = tenant_id}, plan));
  }
  return first_error;
}

}  // namespace

void use_engine_for_commands(Engine& engine) { daemon_engine = &engine; }
Engine& engine_for_commands() { return *daemon_engine; }

Status run_command_operation(state::Cluster& cluster, Operation operation, const Engine::Planner& plan) {
  operation.id = uuid_from_seed(hex(random_id_bytes()));
  operation.is_command = true;
  if (operation.action.empty()) operation.action = "apply_config";
  const NamedLock lock(submitter_lock_name(operation.id), Timeout(0));
  const TenantId tenant = operation.tenant;
  const Status submitted = retry_while_busy(cluster, tenant, [&]() -> Status {
    HELIUM_ASSIGN(operation, daemon_engine->submit(cluster, operation, plan));
    return {};
  });
  if (submitted) return run_stored_operation(cluster, operation);
  (void)cluster.load();  // Discard the changes of the plan.
  return fail(submitted.error());
}

Status run_process_command(state::Cluster& cluster, const Endpoint& endpoint, const std::vector<StepKind>& steps,
                           const std::function<Status()>& work) {
  Operation operation{.id = uuid_from_seed(hex(random_id_bytes())),
                      .action = steps.back() == StepKind::kStart ? "start_compute" : "suspend_compute",
                      .tenant = endpoint.tenant,
                      .branch_id = endpoint.branch_id,
                      .endpoint_id = endpoint.id(),
                      .is_command = true};
  // The input names the agent, so that a resumed step does not stop a later one.
  const std::string agent = std::to_string(find_compute(cluster, endpoint).value_or(0));
  for (const StepKind kind : steps)
    operation.steps.push_back(
        {.kind = kind, .endpoint = endpoint.name, .input = kind == StepKind::kSuspend ? agent : ""});
  const NamedLock lock(submitter_lock_name(operation.id), Timeout(0));
  const auto check_tenant = [&](Operation&, state::Instant) -> Status {
    HELIUM_TRY(clients::find_tenant(cluster.config, to_string(endpoint.tenant)));
    return {};
  };
  (void)daemon_engine->submit(cluster, operation, check_tenant);
  HELIUM_TRY(cluster.refresh());
  hit_failpoint(Failpoint::kControlDiesAt, "before endpoint command");
  const Status outcome = work();
  if (!load_operation(cluster, operation.id)) return outcome;
  // If this commit fails, the operation is resumed later and finds its work done.
  (void)change_operation(cluster, operation, [&](Operation& ended) {
    if (!outcome) ended.error = outcome.error();
    ended.failures = !outcome;
    ended.has_failed = !outcome && outcome.error().code != kUncleanStop;
    if (!ended.has_failed) ended.next_step = ended.steps.size();
  });
  return outcome;
}

Status wait_until_not_busy(const state::Cluster& cluster, const TenantId& tenant,
                           const state::TimelineConfig* timeline) {
  return retry_while_busy(cluster, tenant, [&] { return check_not_busy(cluster, tenant, timeline); });
}

Status finish_interrupted_commands(state::Cluster& cluster, std::optional<TenantId> only) {
  std::vector<TenantId> tenants;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    if (!only || tenant.id == only) tenants.push_back(tenant.id);
  }
  const size_t known_deletions = cluster.config.deletions.size();
  Status first_error;
  for (const TenantId& tenant : tenants) {
    keep_first_error(first_error, resume_command_operations(cluster, tenant));
    keep_first_error(first_error, finish_creations_without_operation(cluster, tenant));
  }
  if (cluster.config.deletions.size() > known_deletions)
    keep_first_error(first_error, clients::finish_deletions(cluster));
  return first_error;
}

}  // namespace helium::control
