// BackgroundWork runs the blocking parts of a periodic task on other threads, one job for each project or endpoint. A
// job that waits, for example for a tenant's PostgreSQL, thus delays neither the task nor other jobs. Thread safe.
#pragma once

#include "control/core/operations/engine.h"
#include "control/core/shares/shared_pool.h"

namespace helium::control {

class BackgroundWork {
 public:
  explicit BackgroundWork(Engine& engine) : engine_(engine) {}

  // Starts `job` with an up-to-date Cluster of its own. Does nothing if the previous job of this name has not ended, or
  // if the state cannot be read. The periodic task then repeats the call at its next run.
  void start(const std::string& name, std::function<void(state::Cluster&)> job) {
    pool_.submit_if_idle(name, [this, job = std::move(job)] {
      if (const auto cluster = engine_.borrow_cluster()) job(**cluster);
    });
  }

 private:
  Engine& engine_;
  SharedPool pool_{/*max_threads=*/64, /*threads_per_owner=*/1};
};

}  // namespace helium::control
