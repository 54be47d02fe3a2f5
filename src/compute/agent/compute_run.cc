#include "compute/agent/compute_run.h"

#include <fmt/format.h>

#include "common/base/log.h"
#include "compute/agent/standby/replica_wal.h"
#include "compute/agent/standby/static_wal.h"

namespace helium::agent {
namespace {

constexpr int kKillTimeoutSeconds = 10;

}  // namespace

ComputeRun::ComputeRun(const EndpointSpec& spec, RestartState restart_state, Peers& peers, Wake wake)
    : spec_(spec), wake_(std::move(wake)) {
  WalRole::Events events{
      .on_fenced = [this](uint64_t newer_term) { on_fenced(newer_term); },
      .on_restart_needed = [this] { on_restart_needed(); },
      .is_fenced = [this] { return fenced(); },
  };
  switch (spec_.mode) {
    case EndpointMode::kPrimary:
      role_ = std::make_unique<PrimaryWal>(spec_, peers, std::move(restart_state), std::move(events));
      break;
    case EndpointMode::kStandby: role_ = std::make_unique<ReplicaWal>(spec_, peers, std::move(events)); break;
    case EndpointMode::kFollower: CHECK(false);  // helium_follower runs it.
    case EndpointMode::kStatic: role_ = std::make_unique<StaticWal>(spec_, peers, std::move(events)); break;
  }
}

ComputeRun::~ComputeRun() { end(); }

void ComputeRun::on_fenced(uint64_t newer_term) {
  if (fenced_.exchange(true)) return;
  kill_postgres();
  log::info("fenced: another compute took this timeline over",
            {{"timeline", spec_.timeline.timeline}, {"term", role_->term()}, {"newer_term", newer_term}});
  wake_();
}

void ComputeRun::on_restart_needed() {
  needs_restart_ = true;
  kill_postgres();
  wake_();
}

// Stops PostgreSQL, because every further commit would go into a history that the pageserver rejects. The next start
// fails with the same error.
void ComputeRun::on_history_conflict(const Error& error) {
  if (prepared_)
    log::error("stopping PostgreSQL because the pageserver has a conflicting WAL history", {{"error", error}});
  on_restart_needed();
}

Status ComputeRun::prepare() {
  const auto began = std::chrono::steady_clock::now();
  const auto elapsed_ms = [&] {
    return std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - began).count();
  };
  // Local steps that may fail come first, because the election stops the compute that currently serves the timeline.
  HELIUM_TRY(make_empty_dirs("."));
  HELIUM_TRY(read_services_.make_cache());
  HELIUM_TRY(files_.begin());
  has_begun_ = true;
  wake_();
  HELIUM_TRY(role_->claim());
  if (primary() != nullptr) HELIUM_TRY(primary_lock_.acquire(role_->term()));
  phases_.elected_ms = elapsed_ms();

  bootstrapping_ = true;
  HELIUM_TRY(read_services_.connect(
      *role_, [this] { on_fenced(0); }, [this](const Error& error) { on_history_conflict(error); }));
  HELIUM_ASSIGN(const wire::BootstrapReply bootstrap, role_->bootstrap(read_services_.client()));
  bootstrapping_ = false;
  phases_.bootstrapped_ms = elapsed_ms();

  HELIUM_TRY(files_.write(bootstrap, role_->recovery(), read_services_.client(), read_services_.cache()));
  warm_start_.adopt(bootstrap.lsn, files_.requirements(), read_services_.cache());
  HELIUM_TRY(primary_lock_.kill_older_primaries());
  HELIUM_TRY(read_services_.start(bootstrap, *role_));
  HELIUM_TRY(role_->start(files_, read_services_.cache(), read_services_.client()));
  phases_.prepared_ms = elapsed_ms();
  prepared_ = true;
  if (canceled_) return fail(ErrorCode::kCanceled, "the compute is stopping");
  return {};
}

void ComputeRun::cancel() {
  canceled_ = true;
  role_->cancel();
  read_services_.cancel();
}

std::vector<StorageWait> ComputeRun::waits() const {
  std::vector<StorageWait> waits = role_->waits();
  if (bootstrapping_ && waits.empty())
    return {{"the timeline's initial state",
             fmt::format("the pageserver at {}", to_string(read_services_.awaited_shard().pageserver)), 0,
             StorageWait::Delays::kPages}};
  if (!prepared_) return waits;
  for (StorageWait& wait : read_services_.waits()) waits.push_back(std::move(wait));
  return waits;
}

uint64_t ComputeRun::storage_progress() const {
  return read_services_.source().metrics().pages_fetched + (primary() != nullptr ? primary()->commit_lsn().bytes() : 0);
}

void ComputeRun::run_periodic_checks(std::chrono::steady_clock::time_point now) {
  if (prepared_ && !needs_restart()) role_->run_periodic_checks(now);
}

void ComputeRun::on_stopped() {
  // A canceled run has not started PostgreSQL and has closed its connections, so it cannot save anything.
  if (prepared_ && !canceled_ && !fenced() && !needs_restart()) role_->on_stopped();
}

void ComputeRun::end() {
  if (std::exchange(ended_, true)) return;
  kill_postgres();
  cancel();
  if (!kill_and_reap_descendants(kKillTimeoutSeconds)) log::error("could not kill all PostgreSQL processes");
  primary_lock_.release();
  role_->stop();
  read_services_.stop();
  if (const std::optional<vfs::CacheSeal> seal = role_->seal())
    has_saved_cache_ = warm_start_.save(*seal, read_services_.cache());
}

}  // namespace helium::agent
