#include "compute/agent/wal/primary_wal.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/saved_state/auxiliary_files.h"
#include "compute/agent/saved_state/sequences.h"
#include "compute/agent/wal/wal_fetch.h"

namespace helium::agent {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kElectionTimeout{5000};  // Timeout of one attempt.
// How long commits may be blocked by safekeepers that have promised a later term which no compute has won. After this
// time, the primary restarts and holds a new election. It is longer than a safekeeper's restart or another compute's
// election takes.
constexpr milliseconds kAbandonedTimeout{10000};
constexpr milliseconds kWalWait{200};  // WAL that is written but not synced is shipped after this time.
// After this many waits in a row without new WAL, the thread wakes only for the heartbeats to the safekeepers.
constexpr uint64_t kWaitsUntilIdle = 25;
constexpr milliseconds kIdleWalWait{1000};
constexpr size_t kLargePieceBytes = 256 * 1024;
constexpr milliseconds kShutdownWalTimeout{5000};
// kShutdownWalTimeout is extended by 1 ms for every this many bytes of WAL that the agent appends at shutdown.
constexpr size_t kShutdownWalBytesPerMs = 4096;

bool is_permanent_election_error(ErrorCode code) {
  return code == ErrorCode::kNotFound || code == ErrorCode::kInvalid || code == ErrorCode::kUnsupportedVersion;
}

}  // namespace

PrimaryWal::PrimaryWal(const EndpointSpec& spec, const Peers& peers, RestartState restart_state, Events events)
    : spec_(spec), events_(std::move(events)), feedback_(spec, peers), restart_state_(std::move(restart_state)) {
  if (const auto claims = auth::own_claims()) {
    restart_state_.terms.owned = wire::TermRange::of_start(claims->number);
    // Each start of a compute gets a number, which determines the range of terms that it may use. A machine that was
    // restored from a snapshot issues the same number again. Beginning at a random term of the range distinguishes the
    // two starts in term histories, even if both begin at the same LSN.
    restart_state_.terms.owned.begin += random_u64() % (wire::kTermsPerStart / 2);
  }
  if (!restart_state_.wal_service.empty()) return;
  for (const SafekeeperAddress& member : spec_.safekeepers)
    restart_state_.wal_service.push_back({member.id, member.wal});
}

// ---- Start

Result<walclient::WalProposer::Elected> PrimaryWal::elect() {
  while (true) {
    if (fenced()) return fail(ErrorCode::kFenced, "another compute took the timeline over");
    walclient::WalProposer::Options options;
    options.timeline = spec_.timeline;
    options.pg_version = spec_.pg_version;
    const RestartState state = restart_state();
    options.safekeepers = state.wal_service;
    options.earlier = state.terms;
    options.on_fenced = events_.on_fenced;
    options.on_commit = [this](Lsn commit_lsn) {
      if (WalShipper* shipper = shipping_.load(std::memory_order_acquire)) shipper->on_commit(commit_lsn);
    };
    auto proposer = std::make_shared<walclient::WalProposer>(std::move(options));
    // Holds the previous proposer, so that it is destroyed only after mutex_ has been released.
    std::shared_ptr<walclient::WalProposer> earlier;
    {
      const MutexLock lock(mutex_);
      if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
      restart_state_ = state;
      earlier = std::exchange(proposer_, proposer);
    }
    earlier.reset();
    Result<walclient::WalProposer::Elected> elected = proposer->elect(kElectionTimeout);
    if (canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    if (elected) return elected;
    proposer->stop();  // Otherwise it could still win the election unnoticed.
    const ErrorCode code = elected.error().code;
    if (is_permanent_election_error(code) || code == ErrorCode::kFenced) {
      return fail(std::move(elected).error().context("could not win the election at the safekeepers"));
    }
    std::this_thread::sleep_for(milliseconds(50));
  }
}

Status PrimaryWal::claim() {
  electing_ = true;
  HELIUM_ASSIGN(elected_, elect());
  electing_ = false;
  if (const Lsn committed = restart_state().commit_lsn; elected_.start_lsn < committed) {
    return fail(ErrorCode::kExists,
                fmt::format("the safekeepers were put back to an earlier state: their WAL ends at {}, but this "
                            "endpoint has committed WAL up to {}",
                            to_string(elected_.start_lsn), to_string(committed)),
                "Restore their newest directories, or run 'helium doctor'.");
  }
  term_ = elected_.term;
  start_lsn_ = elected_.start_lsn.bytes();
  log::info("elected", {{"term", elected_.term}, {"lsn", elected_.start_lsn}, {"donor", to_string(elected_.donor)}});
  return {};
}

Result<wire::BootstrapReply> PrimaryWal::bootstrap(PageClient& client) {
  Result<wire::BootstrapReply> reply = request_bootstrap(client, spec_, elected_.start_lsn, to_string(elected_.donor));
  if (!reply) return reply;
  if (elected_.system_id != 0 && reply->system_identifier != elected_.system_id) {
    return fail(ErrorCode::kInvalid, fmt::format("the pageserver has system identifier {}, but the safekeepers have {}",
                                                 reply->system_identifier, elected_.system_id));
  }
  return reply;
}

Result<Bytes> PrimaryWal::fetch_old_wal(Lsn from, Lsn upto) const {
  auto members = safekeepers();
  std::ranges::stable_sort(members, std::greater(),
                           [](const auto& each) { return std::pair(each.connected, each.flush_lsn); });
  std::vector<HostPort> addresses;
  for (const auto& member : members) addresses.push_back(member.address);
  // A range shorter than a page is the beginning of the WAL page that contains the start LSN. Its timeout is short,
  // because the compute's start waits for this fetch but can proceed if it fails.
  const std::chrono::seconds timeout(upto - from < pg::kWalPageSize ? 2 : 10);
  return fetch_wal(addresses, {spec_.timeline, from, upto, timeout, [this] { return canceled() || fenced(); }});
}

Status PrimaryWal::start_state_saver(const LocalFiles& files, PageClient& client) {
  old_wal_ = std::make_unique<OldWal>(OldWal::Options{
      .pg_wal = std::filesystem::path(kPgdata) / "pg_wal",
      .start_lsn = start_lsn(),
      .fetch = [this](Lsn from, Lsn upto) { return fetch_old_wal(from, upto); },
      .commit_lsn = [this] { return commit_lsn(); },
  });
  old_wal_->fill_first_page();
  state_saver_ = std::make_unique<StateSaver>(spec_, files, *cache_, *old_wal_);
  HELIUM_TRY(state_saver_->start(client, start_lsn()));
  cache_->set_wal_handler(&wal_handler_);
  return {};
}

Status PrimaryWal::start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) {
  cache_ = &cache;
  HELIUM_TRY(feedback_.prepare(term()));
  HELIUM_TRY(start_state_saver(files, client));
  elected_proposer().append(start_lsn(), files.checkpoint().wal);
  throttle_ = std::make_unique<WalThrottle>(spec_.lag_limits, client, elected_proposer());
  shipper_ = std::make_unique<WalShipper>(WalShipper::Options{
      .wal_dir = std::filesystem::path(kPgdata) / "pg_wal",
      .start = files.checkpoint().end_lsn,
      .pg_version = spec_.pg_version,
      .append =
          [this](Lsn start, ByteView wal) {
            throttle_->throttle(wal.size(), *loop_);
            elected_proposer().append(start, wal);
            // Run the proposer's event loop once, so that a large piece of WAL is being sent while the next is read.
            if (wal.size() >= kLargePieceBytes) loop_->run_once(Timeout(0));
          },
      .commit_lsn = [this] { return elected_proposer().commit_lsn(); },
      .publish_flushed = [this](uint64_t seq) { cache_->wal().publish_flushed(seq); },
      .publish_unclear = [this](uint64_t seq) { cache_->wal().publish_incomplete(seq); },
  });
  shipping_.store(shipper_.get(), std::memory_order_release);
  shipping_thread_ = std::thread([this] { ship(); });
  started_ = true;
  return {};
}

// The shipping thread's loop. This one thread handles a commit from PostgreSQL's WAL write until its sync returns.
void PrimaryWal::ship() {
  ::pthread_setname_np(::pthread_self(), "wal_shipper");
  vfs::WalChannel& channel = cache_->wal();
  loop_.emplace(elected_proposer(), channel.wakeup_fd());
  for (uint64_t seen_seq = 0, empty_waits = 0; !stop_shipping_;) {
    const milliseconds wait = ++empty_waits > kWaitsUntilIdle ? kIdleWalWait : kWalWait;
    if (!channel.sleep(seen_seq, [this, wait] { loop_->run_once(wait); })) loop_->run_once(Timeout(0));
    throttle_->poll_pageserver();
    update_spin_time();
    const vfs::WalChannel::WriteState written = channel.write_state();
    if (written.seq == std::exchange(seen_seq, written.seq)) continue;
    empty_waits = 0;
    const Status shipped = shipper_->ship({written.seq, written.written_upto, written.insert_upto});
    shipped_seq_.store(written.seq, std::memory_order_relaxed);
    if (shipped) continue;
    if (!canceled()) {
      log::error("could not send PostgreSQL's WAL to the safekeepers", {{"error", shipped.error()}});
      events_.on_restart_needed();
    }
    break;
  }
  loop_.reset();
}

void PrimaryWal::update_spin_time() {
  const auto now = std::chrono::steady_clock::now();
  if (now - spins_decided_at_ < SpinPolicy::kPeriod) return;
  spins_decided_at_ = now;
  cache_->wal().set_spin_limit(spin_policy_.decide(cache_->wal().counts(), [] { return read_core_times(); }));
}

void PrimaryWal::stop_shipping() {
  if (!shipping_thread_.joinable()) return;
  stop_shipping_ = true;
  throttle_->disable();
  cache_->wal().wake_waiter();
  shipping_thread_.join();
}

// ---- State

Lsn PrimaryWal::shipped_lsn() const {
  const WalShipper* shipper = shipping_.load(std::memory_order_acquire);
  return shipper != nullptr ? shipper->shipped_lsn() : start_lsn();
}

Lsn PrimaryWal::commit_lsn() const {
  const MutexLock lock(mutex_);
  return proposer_ ? std::max(proposer_->commit_lsn(), start_lsn()) : start_lsn();
}

std::vector<walclient::WalProposer::SafekeeperState> PrimaryWal::safekeepers() const {
  const MutexLock lock(mutex_);
  if (!proposer_) return {};
  return proposer_->safekeepers();
}

// Describes the safekeepers that are being waited for. Without `upto`, these are the ones with an error during the
// election. With it, they are the ones not known to have WAL up to `upto`.
std::string PrimaryWal::describe_missing_safekeepers(std::optional<Lsn> upto) const {
  std::string text;
  for (const auto& each : safekeepers()) {
    if (upto ? each.connected && each.flush_lsn >= *upto : each.error.empty()) continue;
    const std::string reason = each.error.empty() ? "no response" : each.error;
    text +=
        fmt::format("{}safekeeper {} at {}: {}", text.empty() ? "" : ", ", each.id, to_string(each.address), reason);
  }
  return text;
}

std::vector<StorageWait> PrimaryWal::waits() const {
  if (electing_)
    return {{"a majority of the safekeepers", describe_missing_safekeepers(std::nullopt), 0,
             StorageWait::Delays::kCommits}};
  if (!started_) return {};
  const Lsn committed = commit_lsn(), shipped = shipped_lsn();
  if (shipped <= committed) {
    if (stop_shipping_ || shipped_seq_ == cache_->wal().write_state().seq) return {};
    // A delay by backpressure is intended, so it counts as progress.
    const uint64_t progress =
        shipped.bytes() + shipped_seq_ + static_cast<uint64_t>(throttle_->waited() / milliseconds(1));
    return {{"a commit", "the agent has not sent its WAL", progress, StorageWait::Delays::kCommits}};
  }
  return {{"a commit", describe_missing_safekeepers(shipped), committed.bytes(), StorageWait::Delays::kCommits}};
}

std::optional<uint64_t> PrimaryWal::shipping_progress() const {
  if (!started_ || stop_shipping_ || waits().empty()) return std::nullopt;
  const MutexLock lock(mutex_);
  return proposer_ ? std::optional(proposer_->loop_iterations()) : std::nullopt;
}

RestartState PrimaryWal::restart_state() const {
  const MutexLock lock(mutex_);
  if (!proposer_) return restart_state_;
  RestartState current{.wal_service = {}, .terms = proposer_->terms()};
  current.commit_lsn = std::max(restart_state_.commit_lsn, proposer_->commit_lsn());
  for (const auto& state : proposer_->safekeepers()) current.wal_service.push_back({state.id, state.address});
  return current;
}

void PrimaryWal::run_periodic_checks(std::chrono::steady_clock::time_point now) {
  const Lsn committed = elected_proposer().commit_lsn();
  if (!elected_proposer().is_abandoned() || committed != abandoned_at_) {
    abandoned_at_ = committed;
    abandoned_since_ = now;
  } else if (now - abandoned_since_ >= kAbandonedTimeout) {
    log::warn("restarting for a new election, because safekeepers that a quorum needs have "
              "promised a later term that no compute won",
              {{"timeline", spec_.timeline.timeline}, {"term", term_.load()}, {"committed", committed}});
    events_.on_restart_needed();
  }
}

// ---- Stop

void PrimaryWal::on_stopped() {
  stop_shipping();  // Everything that PostgreSQL synced has been shipped.
  const Lsn end_of_wal = shipper_->shipped_lsn();
  state_saver_->stop();
  const std::vector<Bytes> messages = state_saver_->shutdown_messages(end_of_wal);
  const Result<ShutdownWal> last = build_shutdown_wal(kPgdata, end_of_wal, spec_.pg_version, spec_.timeline.timeline,
                                                      read_sequences(*cache_), messages);
  if (!last) {
    log::warn("could not save the last state of statistics, slots and sequences", {{"error", last.error()}});
    return;
  }
  if (last->wal.empty()) return;
  const milliseconds timeout = kShutdownWalTimeout + milliseconds(last->wal.size() / kShutdownWalBytesPerMs);
  elected_proposer().append(end_of_wal, last->wal);
  // Record which LSN the local block cache matches, even if the wait for the commit below times out. That is safe,
  // because the next start reuses the saved cache only if WAL was committed up to that LSN.
  if (spec_.warm_start.saves_cache)
    seal_ = vfs::CacheSeal{spec_.timeline.timeline, last->end, state_saver_->cache_token()};
  if (const Status committed = elected_proposer().wait_commit(last->end, timeout); !committed) {
    if (fenced()) return;  // The compute that took over continues from what was committed.
    log::warn("the last state of statistics, slots and sequences may not have been saved",
              {{"error", committed.error()}});
    return;
  }
  log::info("saved statistics, slots and sequences",
            {{"files", last->files}, {"sequences", last->sequences}, {"lsn", last->end}});
}

void PrimaryWal::cancel() {
  canceled_ = true;
  std::shared_ptr<walclient::WalProposer> proposer;
  {
    const MutexLock lock(mutex_);
    proposer = proposer_;
  }
  if (proposer) proposer->stop();  // Called without the lock, because stop() joins the proposer's threads.
}

void PrimaryWal::stop() {
  if (!started_) return;
  feedback_.stop();
  state_saver_->stop();
  old_wal_->stop();
  shipping_.store(nullptr, std::memory_order_release);
  stop_shipping();
}

}  // namespace helium::agent
