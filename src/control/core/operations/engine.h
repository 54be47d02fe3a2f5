// Engine accepts operations and executes their steps. Only helium_control has one. Thread safe.
//
// It holds no state that must be saved. The process may exit at any moment, and the next one resumes the open
// operations.
#pragma once

#include <atomic>
#include <future>

#include "common/base/threads/mutex.h"
#include "control/core/operations/effects.h"
#include "control/core/operations/operation_store.h"
#include "control/core/shares/work_queue.h"
#include "control/store/tenants/cluster_pool.h"

namespace helium::control {

// read_clocks() returns the wall-clock time, and the running time of the control plane, which is a stored counter that
// a clock jump cannot change. advance_running_time() adds to that counter.
Result<state::Instant> read_clocks(const state::Cluster& cluster);
Status advance_running_time(const state::Cluster& cluster, Timeout elapsed);

// A command holds this NamedLock while it waits for its operation, so that the engine does not resume it.
inline std::string submitter_lock_name(const std::string& operation_id) { return "the command of " + operation_id; }

class Engine {
 public:
  // The queue must outlive the engine, and must run none of its tasks afterwards.
  explicit Engine(WorkQueue& queue) : queue_(queue) {}
  WorkQueue& queue() { return queue_; }
  // Call this before any operation is submitted or resumed.
  void set_step_handler(StepKind kind, const StepHandler& handler) { step_handlers_[kind] = handler; }

  // These are WorkQueue::add_reconciler() and submit_if_idle() for work that needs an up-to-date Cluster of its own.
  // The task is dropped if the state cannot be read, so a reconciler must repeat the call at its next run.
  void add_reconciler(std::string name, Timeout interval, std::function<Status(state::Cluster&)> run);
  void start_task(const TaskKind& kind, const std::string& owner, std::function<void(state::Cluster&)> task);

  // Returns an up-to-date Cluster for the calling thread's exclusive use. Cluster objects are reused from a pool, so
  // bringing one up to date reads only what has changed in control.db since its last use.
  Result<std::shared_ptr<state::Cluster>> borrow_cluster() { return clusters_.borrow(); }

  // submit() calls `plan` under the cluster lock to modify the loaded cluster and fill in the operation. It then
  // stores both and starts the steps, unless they are a command's. If an operation with the same id already exists,
  // submit() returns that one instead.
  using Planner = std::function<Status(Operation&, state::Instant now)>;
  Result<Operation> submit(state::Cluster& cluster, Operation operation, const Planner& plan);
  // Waits until the operation ends or the timeout passes, and returns its state at that time.
  Result<Operation> await(const state::Cluster& cluster, const Operation& operation, Timeout timeout);

  // Runs the operation on this thread until it ends or an attempt fails, and returns its state. If it is still open,
  // `error` says why.
  Operation attempt(Operation operation);

  // Resumes the open operations that no thread is responsible for.
  Status resume(const state::Cluster& cluster);

  // Starts the endpoint that `creation` has created in the background, before its first client connects. Does nothing
  // if too many such starts are in progress, or if a later operation stops the endpoint.
  void start_in_background(const std::string& endpoint, const Operation& creation);

  struct Counts {
    uint64_t open = 0, finished = 0, failed = 0, retries = 0;
  };
  Counts counts();

 private:
  struct Job {
    std::promise<void> promise;
    std::shared_future<void> ended = promise.get_future().share();
    Operation result;  // It is set before `ended`.
  };
  // Runs steps until the operation ends or one fails, and updates `operation`. Returns false without running any if
  // another thread is running the operation.
  Result<bool> run_steps(Operation& operation);
  bool schedule(const Operation& operation);  // Returns false if the operation already has a job.
  void count_ended(const Operation& operation);
  void run(Operation operation);
  // The outcome of a step whose side effect has run. Outcomes are committed to control.db in batches, so the step's
  // thread waits until either it or another thread has committed this one.
  struct StepResult {
    Operation operation;
    Result<Lsn> outcome;
    std::optional<Status> stored = {};  // The result of the commit. Set while holding Engine::mutex_.
  };
  Status run_step(state::Cluster& cluster, Operation& operation);
  void store_step_results(state::Cluster& cluster);

  WorkQueue& queue_;
  std::map<StepKind, StepHandler> step_handlers_;
  state::ClusterPool clusters_;
  Mutex mutex_;
  CondVar commit_ended_;
  std::vector<StepResult*> unstored_ GUARDED_BY(mutex_);
  bool is_storing_ GUARDED_BY(mutex_) = false;  // True while one thread commits the outcomes of all waiting threads.
  std::map<std::string, std::shared_ptr<Job>> jobs_ GUARDED_BY(mutex_);  // The open operations, by id.

  Counts counts_ GUARDED_BY(mutex_);
  std::atomic<unsigned> background_starts_ = 0;
};

}  // namespace helium::control
