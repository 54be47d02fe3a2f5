#include "compute/agent/server/heartbeat.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/wire/agent_heartbeat.h"
#include "common/base/text/json.h"

namespace helium::agent {
namespace {

constexpr std::chrono::milliseconds kHeartbeatInterval{500};

class ProgressCheck {
 public:
  explicit ProgressCheck(const Compute& compute) : compute_(compute) {}

  // Returns true if the agent has made progress since the last call. It deliberately takes the same locks as a status
  // request, so that a deadlock on one of them also stops the heartbeat.
  bool has_advanced() {
    const auto now = std::chrono::steady_clock::now();
    if (compute_.is_saving()) return now - saving_since_ < kSaveTimeout;
    saving_since_ = now;
    uint64_t worker_iterations = worker_iterations_ + 1;
    if (const std::shared_ptr<ComputeRun> compute_run = compute_.current_run();
        compute_run && compute_run->cache() != nullptr) {
      (void)compute_run->waits();
      if (compute_.state().status == ComputeStatus::kRunning) {
        worker_iterations = compute_run->cache()->metrics().worker_iterations;
        const auto shipping =
            compute_run->primary() != nullptr ? compute_run->primary()->shipping_progress() : std::nullopt;
        if (std::exchange(shipping_progress_, shipping) == shipping && shipping) return false;
      }
    }
    const uint64_t main_iterations = compute_.main_loop_iterations();
    if (main_iterations == main_iterations_ || worker_iterations == worker_iterations_) return false;
    main_iterations_ = main_iterations;
    worker_iterations_ = worker_iterations;
    return true;
  }

 private:
  const Compute& compute_;
  uint64_t main_iterations_ = 0, worker_iterations_ = 0;
  std::optional<uint64_t> shipping_progress_;
  std::chrono::steady_clock::time_point saving_since_ = std::chrono::steady_clock::now();
};

}  // namespace

Heartbeat::Heartbeat(const Compute& compute, const DatabaseChecks& checks) {
  ::unlink(wire::kHeartbeatFile);
  Result<Fd> file = open_file(wire::kHeartbeatFile, O_CREAT | O_EXCL | O_WRONLY, 0600);
  if (!file) {
    log::info("could not create the heartbeat file: the agent will not be replaced if it hangs",
              {{"error", file.error()}});
    return;
  }
  file_ = std::move(*file);
  const auto beat = [this, &checks, written = wire::EndpointHealth(), progress = ProgressCheck(compute)]() mutable {
    if (!progress.has_advanced()) return;
    if (const wire::EndpointHealth health = checks.health(); health != written) {
      std::string text = nlohmann::json(health).dump();
      text.resize(health == wire::EndpointHealth() ? 0 : wire::kHeartbeatBytesMax / 2,
                  ' ');  // A reader sees no old tail.
      if (text.empty() ? ::ftruncate(file_.get(), 0) == 0 : pwrite_all(file_, as_bytes(text), 0).has_value())
        written = health;
    }
    ::futimens(file_.get(), nullptr);
  };
  task_ = PeriodicTask(kHeartbeatInterval, PeriodicTask::FirstRun::kAfterInterval, beat);
}

Heartbeat::~Heartbeat() {
  task_ = {};
  ::unlink(wire::kHeartbeatFile);
}

}  // namespace helium::agent
