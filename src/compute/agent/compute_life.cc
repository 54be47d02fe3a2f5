#include "compute/agent/compute_life.h"

#include <fmt/format.h>

#include "common/base/log.h"
#include "compute/agent/standby/replica_wal.h"
#include "compute/agent/standby/static_wal.h"

namespace helium::compute {
namespace {

constexpr int kEndSeconds = 10;

}  // namespace

ComputeLife::ComputeLife(const EndpointSpec& spec, Heritage heritage, Peers& peers, Wake wake)
    : spec_(spec), wake_(std::move(wake)) {
  WalRole::Events events{
      .on_fenced = [this](uint64_t newer_term) { on_fenced(newer_term); },
      .on_damaged = [this] { on_damaged(); },
      .is_fenced = [this] { return fenced(); },
  };
  switch (spec_.mode) {
    case EndpointMode::kPrimary:
      role_ = std::make_unique<PrimaryWal>(spec_, peers, std::move(heritage), std::move(events));
      break;
    case EndpointMode::kStandby: role_ = std::make_unique<ReplicaWal>(spec_, peers, std::move(events)); break;
    case EndpointMode::kStatic: role_ = std::make_unique<StaticWal>(spec_, peers, std::move(events)); break;
  }
}

ComputeLife::~ComputeLife() { end(); }

void ComputeLife::on_fenced(uint64_t newer_term) {
  if (fenced_.exchange(true)) return;
  kill_postgres();
  log::info("fenced: another compute took this timeline over", {{"timeline", spec_.timeline.timeline},
                                                                {"term", role_->term()}, {"newer_term", newer_term}});
  wake_();
}

void ComputeLife::on_damaged() {
  damaged_ = true;
  kill_postgres();
  wake_();
}

// Stops PostgreSQL, because every further commit would go into a history that the pageserver rejects. The next start
// fails with the same error.
void ComputeLife::on_history_conflict(const Error& error) {
  if (prepared_) log::error("stopping PostgreSQL because the pageserver has a conflicting WAL history", {{"error", error}});
  on_damaged();
}

Status ComputeLife::prepare() {
  const auto began = std::chrono::steady_clock::now();
  const auto since = [&] {
    return std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - began).count();
  };
  // Local steps that may fail come first, because the election stops the compute that currently serves the timeline.
  HELIUM_TRY(make_empty_folders("."));
  HELIUM_TRY(services_.make_cache());
  HELIUM_TRY(files_.begin());
  has_begun_ = true;
  wake_();
  HELIUM_TRY(role_->claim());
  if (primary() != nullptr) HELIUM_TRY(primary_lock_.acquire(role_->term()));
  phases_.elected_ms = since();

  bootstrapping_ = true;
  HELIUM_TRY(services_.connect(*role_, [this] { on_fenced(0); }, [this](const Error& error) { on_history_conflict(error); }));
  HELIUM_ASSIGN(const wire::BootstrapReply bootstrap, role_->bootstrap(services_.client()));
  bootstrapping_ = false;
  phases_.bootstrapped_ms = since();

  HELIUM_TRY(files_.write(bootstrap, role_->recovery(), services_.client(), services_.cache()));
  warm_.adopt(bootstrap.lsn, files_.needs(), services_.cache());
  HELIUM_TRY(primary_lock_.end_older_primaries());
  HELIUM_TRY(services_.start(bootstrap, *role_));
  HELIUM_TRY(role_->start(files_, services_.cache(), services_.client()));
  phases_.prepared_ms = since();
  prepared_ = true;
  if (canceled_) return fail(ErrorCode::kCanceled, "the compute is stopping");
  return {};
}

void ComputeLife::cancel() {
  canceled_ = true;
  role_->cancel();
  services_.cancel();
}

std::vector<StorageWait> ComputeLife::waits() const {
  std::vector<StorageWait> waits = role_->waits();
  if (bootstrapping_ && waits.empty())
    return {{"the timeline's initial state", fmt::format("the pageserver at {}", to_string(pageserver())), 0}};
  if (!prepared_) return waits;
  for (StorageWait& wait : services_.waits()) waits.push_back(std::move(wait));
  return waits;
}

uint64_t ComputeLife::storage_progress() const {
  return services_.source().metrics().pages_fetched + (primary() != nullptr ? primary()->commit_lsn().bytes() : 0);
}

void ComputeLife::look_after(std::chrono::steady_clock::time_point now) {
  if (prepared_ && !damaged()) role_->look_after(now);
}

void ComputeLife::on_stopped() {
  if (prepared_ && !fenced() && !damaged()) role_->on_stopped();
}

void ComputeLife::end() {
  if (std::exchange(ended_, true)) return;
  kill_postgres();
  cancel();
  if (!end_descendants(kEndSeconds)) log::error("could not kill all PostgreSQL processes");
  primary_lock_.release();
  role_->stop();
  services_.stop();
  if (const std::optional<vfs::CacheSeal> seal = role_->seal()) has_kept_cache_ = warm_.keep(*seal, services_.cache());
}

}  // namespace helium::compute
