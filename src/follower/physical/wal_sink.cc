#include "follower/physical/wal_sink.h"

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/wire/term_range.h"
#include "compute/agent/wal/wal_fetch.h"

namespace helium::follower {
namespace {

constexpr uint64_t kUncommittedBytesMax = 16 << 20;

// The control plane starts another follower if the branch still needs one.
[[noreturn]] void exit_as_replaced(uint64_t newer_term) {
  log::info("exiting, because this follower can no longer write to the timeline", {{"newer_term", newer_term}});
  std::_Exit(0);
}

}  // namespace

Status WalSink::prepare() {
  const Error no_quorum{ErrorCode::kUnavailable, "a majority of the safekeepers does not respond"};
  if (end_lsn_.is_valid()) {
    wait_for_commit(std::chrono::seconds(5));
    if (commit_lsn() >= end_lsn_) return {};
    if (proposer_->is_abandoned()) exit_as_replaced(0);
    return fail(no_quorum);
  }
  walclient::WalProposer::Options options{.timeline = spec_.timeline,
                                          .pg_version = spec_.pg_version,
                                          .buffer_bytes = 2 * kUncommittedBytesMax,
                                          .on_fenced = exit_as_replaced};
  for (const agent::SafekeeperAddress& each : spec_.safekeepers) options.safekeepers.push_back({each.id, each.wal});
  if (proposer_) {
    options.earlier = proposer_->terms();
  } else if (const auto claims = auth::own_claims()) {
    options.earlier.owned = wire::TermRange::of_start(claims->number);
    options.earlier.owned.begin += random_u64() % (wire::kTermsPerStart / 2);  // As in PrimaryWal.
  }
  proposer_ = std::make_unique<walclient::WalProposer>(std::move(options));
  const auto elected = proposer_->elect(std::chrono::seconds(5));
  if (!elected) {
    proposer_->stop();
    log::info("could not win the election", {{"error", elected.error()}});
    if (elected.error().code == ErrorCode::kFenced) exit_as_replaced(0);
    return fail(no_quorum);
  }
  elected_ = *elected;
  end_lsn_ = elected_.start_lsn;
  log::info("elected", {{"term", elected_.term}, {"lsn", end_lsn_}});
  return {};
}

void WalSink::watch_pageserver() {
  if (throttle_) return;
  const MutexLock lock(mutex_);
  pageserver_ = std::make_unique<agent::PageClient>(
      agent::PageClient::Options{.routes = routes_,
                                 .timeline = spec_.timeline,
                                 .term = elected_.term,
                                 .pg_version = spec_.pg_version,
                                 .on_fenced = [] { exit_as_replaced(0); },
                                 .history = proposer_->term_history(),
                                 .on_history_conflict = [](const Error&) { exit_as_replaced(0); }});
  throttle_ = std::make_unique<agent::WalThrottle>(spec_.lag_limits, *pageserver_, *proposer_);
}

Status WalSink::update_routes(const agent::ShardRoutes& routes) {
  const MutexLock lock(mutex_);
  HELIUM_TRY(routes_.update(routes));
  if (pageserver_) pageserver_->set_routes(routes_);
  return {};
}

void WalSink::append(ByteView wal) {
  if (wal.empty()) return;
  proposer_->append(end_lsn_, wal);
  end_lsn_ = end_lsn_ + wal.size();
  delay_.add(wal.size());
}

bool WalSink::accepts_more() {
  if (end_lsn_ - commit_lsn() >= kUncommittedBytesMax) return false;
  if (!throttle_) return true;
  throttle_->poll_pageserver();
  const auto now = std::chrono::steady_clock::now();
  return delay_.elapse(now - std::exchange(delay_updated_at_, now), throttle_->pressure().delay_per_mb) <
         std::chrono::milliseconds(1);
}

Result<WalTail> WalSink::read_tail() const {
  std::vector<HostPort> safekeepers;
  for (const auto& each : proposer_->safekeepers())
    safekeepers.insert(each.connected && each.flush_lsn >= end_lsn_ ? safekeepers.begin() : safekeepers.end(),
                       each.address);
  const Result<WalTail> tail =
      read_wal_tail(elected_.timeline_start, end_lsn_, spec_.pg_version, [&](Lsn from, Lsn upto) {
        return agent::fetch_wal(safekeepers, {spec_.timeline, from, upto, std::chrono::seconds(5), {}});
      });
  if (tail) return tail;
  log::info("could not read the end of the WAL", {{"error", tail.error()}});
  return fail(ErrorCode::kUnavailable, "could not read the end of the branch's WAL");
}

}  // namespace helium::follower
