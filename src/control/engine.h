// Accepts operations and carries them out; one per cluster, in helium_control. Safe from any thread.
//
// Nothing here needs to be saved: the process may end at any moment, and the next one resumes.
#pragma once

#include <atomic>
#include <condition_variable>
#include <future>

#include "control/operation_store.h"
#include "net/workers.h"

namespace helium::control {

// Now, by both clocks; and the second one goes on.
Result<Instant> read_clocks(const Cluster& cluster);
Status advance_running_time(const Cluster& cluster, Timeout by);

class Engine {
 public:
  // A thread works with a Cluster of its own, as a command does. They are used again, so loading one reads only what is new.
  Result<std::shared_ptr<Cluster>> borrow_cluster();

  // Under the cluster's lock `order` changes the loaded cluster and fills in the operation; both are stored, and its steps begin.
  // Where an operation has that id already, that one is the result.
  using Order = std::function<Status(Operation&, Instant now)>;
  Result<Operation> submit(Cluster& cluster, Operation operation, const Order& order);
  // As it is at its end, or after so long.
  Result<Operation> await(const Cluster& cluster, const Operation& operation, Timeout patience);

  // Takes up what earlier processes left. Once, before any submit().
  Status resume(const Cluster& cluster);
  // Tries those again whose pause is over. A pause takes no thread, so they keep no other operation waiting.
  void retry_due();
  // Ahead of its first client, unless the machine is busy with such starts.
  void start_soon(const std::string& endpoint);

  struct Counts {
    uint64_t open = 0, finished = 0, failed = 0, retries = 0;
  };
  Counts counts();

 private:
  struct Job {
    std::promise<Operation> end;
    std::shared_future<Operation> ended = end.get_future().share();
  };
  void begin(const Operation& operation);
  void run(Operation operation);
  // Of a step that was taken. Its thread waits while another one may store it.
  struct Conclusion {
    Operation operation;
    Result<Lsn> outcome;
    std::optional<Status> stored = {};
  };
  Status take_step(Operation& operation);
  void store_conclusions(Cluster& cluster);

  std::mutex mutex_;
  std::condition_variable commit_ended_;
  std::vector<Conclusion*> unstored_;
  bool is_storing_ = false;
  std::vector<std::unique_ptr<Cluster>> idle_clusters_;
  std::map<std::string, Job> jobs_;
  std::multimap<std::chrono::steady_clock::time_point, Operation> paused_;
  Counts counts_;
  std::atomic<unsigned> early_starts_ = 0;
  net::Workers workers_{64};
};

}  // namespace helium::control
