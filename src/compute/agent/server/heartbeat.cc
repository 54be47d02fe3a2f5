#include "compute/agent/server/heartbeat.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/wire/agent_heartbeat.h"

namespace helium::compute {
namespace {

constexpr std::chrono::milliseconds kHeartbeatInterval{500};

class ProgressCheck {
 public:
  explicit ProgressCheck(const Compute& compute) : compute_(compute) {}

  // Takes the same locks as a status request, so it blocks if one of them is never released.
  bool has_advanced() {
    const auto now = std::chrono::steady_clock::now();
    if (compute_.is_saving()) return now - saving_since_ < kSaveTimeout;
    saving_since_ = now;
    uint64_t worker_turns = worker_turns_ + 1;
    if (const std::shared_ptr<ComputeLife> life = compute_.life(); life && life->cache() != nullptr) {
      (void)life->waits();
      if (compute_.state().status == ComputeStatus::kRunning) worker_turns = life->cache()->metrics().worker_turns;
    }
    const uint64_t main_turns = compute_.main_loop_turns();
    if (main_turns == main_turns_ || worker_turns == worker_turns_) return false;
    main_turns_ = main_turns;
    worker_turns_ = worker_turns;
    return true;
  }

 private:
  const Compute& compute_;
  uint64_t main_turns_ = 0, worker_turns_ = 0;
  std::chrono::steady_clock::time_point saving_since_ = std::chrono::steady_clock::now();
};

}  // namespace

Heartbeat::Heartbeat(const Compute& compute) {
  ::unlink(wire::kHeartbeatFile);
  Result<Fd> file = open_file(wire::kHeartbeatFile, O_CREAT | O_EXCL | O_WRONLY, 0600);
  if (!file) {
    log::info("could not create the heartbeat file: the agent will not be replaced if it hangs", {{"error", file.error()}});
    return;
  }
  file_ = std::move(*file);
  const auto beat = [this, progress = ProgressCheck(compute)]() mutable {
    if (progress.has_advanced()) ::futimens(file_.get(), nullptr);
  };
  task_ = PeriodicTask(kHeartbeatInterval, PeriodicTask::FirstRun::kAfterInterval, beat);
}

Heartbeat::~Heartbeat() {
  task_ = {};
  ::unlink(wire::kHeartbeatFile);
}

}  // namespace helium::compute
