#include "pageserver/read/verification.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "pageserver/format.h"
#include "pageserver/read/size_check.h"
#include "common/pg/wal/wal_position.h"
#include "common/walclient/wal_feed.h"

namespace helium::pageserver {
namespace {

using walclient::WalFeed;

constexpr std::chrono::seconds kConnectTimeout{3};
constexpr std::chrono::seconds kReceiveTimeout{10};  // Keepalives arrive every second.
constexpr std::chrono::milliseconds kPollInterval{500};

// Returns the oldest LSN that can be verified. It is never before the timeline's start. A promoted branch has pages
// from before its start, taken from its former ancestors, but no WAL to verify them against.
Lsn first_verifiable_lsn(const Timeline& timeline) { return std::max(timeline.start_lsn(), timeline.oldest_lsn()); }

// Returns a record end at or before `lsn`.
Result<Lsn> record_end_before(const Timeline& timeline, Lsn lsn) {
  if (lsn < timeline.start_lsn())
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("LSN {} is before the timeline's start at {}", lsn, timeline.start_lsn()),
                timeline.ancestor() ? "Verify its ancestor instead." : "");
  HELIUM_ASSIGN(const auto position, timeline.store()->reader().get_latest(layer::Key::wal_position(), lsn));
  return std::max(position ? position->lsn : Lsn(), first_verifiable_lsn(timeline));
}

}  // namespace

Verification::Verification(std::shared_ptr<Timeline> timeline, std::vector<HostPort> sources, VerifyRequest request,
                           Lsn from_lsn, Lsn to_lsn, std::shared_ptr<Metrics> metrics)
    : timeline_(std::move(timeline)),
      sources_(std::move(sources)),
      request_(request),
      from_lsn_(from_lsn),
      to_lsn_(to_lsn),
      oracle_(std::move(metrics)) {
  state_.request = request_;
  state_.from_lsn = from_lsn_;
  state_.to_lsn = to_lsn_;
  if (auto thread = start_thread([this, history_pin = timeline_->pin_history()] { run(); })) {
    thread_ = std::move(*thread);
  } else {
    state_.phase = VerifyState::Phase::kFailed;
    state_.error = thread.error().message;
  }
}

Verification::~Verification() {
  cancel();
  if (thread_.joinable()) thread_.join();
}

void Verification::cancel() { canceled_ = true; }

VerifyState Verification::state() const {
  MutexLock lock(mutex_);
  VerifyState state = state_;
  state.records = oracle_.counts();
  state.record_differences = oracle_.differences();
  return state;
}

bool Verification::is_running() const {
  MutexLock lock(mutex_);
  return state_.phase == VerifyState::Phase::kRecords || state_.phase == VerifyState::Phase::kPages;
}

void Verification::run() {
  log::info("verification started", {{"timeline", to_string(timeline_->id())}, {"from", from_lsn_}, {"to", to_lsn_}});
  Status status;
  if (request_.records) status = check_records();
  if (status && request_.pages) status = check_pages();
  MutexLock lock(mutex_);
  using Phase = VerifyState::Phase;
  state_.phase = status                                        ? Phase::kDone
                 : status.error().code == ErrorCode::kCanceled ? Phase::kCanceled
                                                               : Phase::kFailed;
  if (!status) state_.error = status.error().full_text();
  log::info("verification ended", {{"timeline", to_string(timeline_->id())}, {"error", state_.error}});
}

Status Verification::check_records() {
  Lsn at = from_lsn_;
  {
    MutexLock lock(mutex_);
    state_.total = to_lsn_ - from_lsn_;
  }
  if (at >= to_lsn_) return {};
  Status status = fail(ErrorCode::kUnavailable, "no safekeeper with this timeline's WAL is known",
                       "Check that the safekeepers are running.");
  // Each attempt resumes where the previous one ended. A source is retried as long as it makes progress.
  for (size_t i = 0; i < sources_.size() && at < to_lsn_;) {
    const Lsn before = at;
    status = read_from(sources_[i], at);
    if (!status && (status.error().code == ErrorCode::kCanceled || status.error().code == ErrorCode::kCorrupt)) break;
    if (at == before) ++i;
  }
  if (at >= to_lsn_) return {};
  return fail(std::move(status).error().context(fmt::format("read WAL starting at {}", at)));
}

// Checks the records that `source` streams, and advances `at` to the end of each one.
Status Verification::read_from(const HostPort& source, Lsn& at) {
  HELIUM_ASSIGN(const std::unique_ptr<WalFeed> feed, WalFeed::connect(source, timeline_->id(), at, kConnectTimeout));
  pg::WalStreamDecoder decoder(at, 0, pg::LongRecords::kShortened);
  TermHistory history;
  auto last_event = Clock::now();
  auto last_feedback = last_event;
  while (at < to_lsn_) {
    if (canceled()) return fail(ErrorCode::kCanceled, "the verification was canceled");
    auto event = feed->next(kPollInterval);
    const auto now = Clock::now();
    if (!event) {
      if (event.error().code != ErrorCode::kTimeout) return fail(std::move(event).error());
      if (now - last_event > kReceiveTimeout)
        return fail(ErrorCode::kTimeout, to_string(source) + " stopped responding");
      continue;
    }
    last_event = now;
    if (auto* announced = std::get_if<WalFeed::History>(&*event)) {
      history = std::move(announced->entries);
    } else if (const auto* wal = std::get_if<WalFeed::Wal>(&*event)) {
      if (wal->start != decoder.fed_lsn())
        return fail(ErrorCode::kCorrupt,
                    fmt::format("received WAL starting at {}, expected {}", wal->start, decoder.fed_lsn()));
      HELIUM_TRY(timeline_->check_history(history, std::min(wal->start + wal->bytes.size(), to_lsn_)));
      decoder.feed(wal->bytes);
      while (at < to_lsn_) {
        if (canceled()) return fail(ErrorCode::kCanceled, "the verification was canceled");
        HELIUM_ASSIGN(const auto record, decoder.next());
        if (!record) break;
        HELIUM_ASSIGN(const auto decoded, pg::decode_record(record->bytes, timeline_->pg_version()));
        oracle_.check(timeline_->reader(), decoded, record->end_lsn);
        HELIUM_TRY(check_sizes_of(decoded, at, record->end_lsn));
        at = record->end_lsn;
        MutexLock lock(mutex_);
        ++state_.records_read;
        state_.wal_bytes_read += record->bytes.size();
        state_.done = std::min(at, to_lsn_) - from_lsn_;
      }
    }
    if (now - last_feedback > kPollInterval) {
      last_feedback = now;
      HELIUM_TRY(feed->feedback(at, std::min(at, timeline_->store()->remote().remote_consistent_lsn())));
    }
  }
  return {};
}

Status Verification::check_sizes_of(const pg::DecodedRecord& record, Lsn before, Lsn end) {
  HELIUM_ASSIGN(auto findings, check_sizes(timeline_->reader(), record, before, end));
  if (findings.empty()) return {};
  MutexLock lock(mutex_);
  for (SizeFinding& finding : findings)
    if (++state_.size_differences <= Oracle::kMaxReportedDifferences)
      state_.first_size_differences.push_back({pg::record_type_name(record.rmgr, record.info, timeline_->pg_version()),
                                               std::move(finding.location), end, std::move(finding.detail)});
  return {};
}

Status Verification::check_pages() {
  {
    MutexLock lock(mutex_);
    state_.phase = VerifyState::Phase::kPages;
    state_.done = state_.total = 0;
  }
  PageFindings findings;
  PageCheck check(timeline_->reader(), to_lsn_, [this](uint64_t done, uint64_t total) {
    MutexLock lock(mutex_);
    state_.done = done;
    state_.total = total;
    return !canceled();
  });
  const Status done = check.run(findings);
  MutexLock lock(mutex_);
  state_.pages = std::move(findings);
  return done;
}

Status Verifications::start(const TenantTimelineId& id, const VerifyRequest& request) {
  HELIUM_ASSIGN(const TimelineEntry entry, tenants_.find_entry(id));
  if (!entry.timeline) return fail(ErrorCode::kInvalid, "the timeline is broken: " + entry.broken_reason);
  if (!entry.timeline->has_inherited_data()) return fail(entry.timeline->ancestor_lag_error());
  const auto history_pin = entry.timeline->pin_history();
  const Lsn end = entry.timeline->readable_lsn();
  const Lsn to = pg::as_record_end(request.to_lsn.value_or(end));
  if (to > end)
    return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of the timeline at {}", to, end));
  HELIUM_ASSIGN(const Lsn from,
                record_end_before(*entry.timeline, request.from_lsn.value_or(first_verifiable_lsn(*entry.timeline))));
  if (from > to) return fail(ErrorCode::kInvalid, fmt::format("the LSN range from {} to {} is empty", from, to));

  std::shared_ptr<Verification> previous;  // Declared first, so that it is destroyed after the lock is released.
  MutexLock lock(mutex_);
  previous = verifications_[id];
  if (previous && previous->is_running())
    return fail(ErrorCode::kExists, "a verification of this timeline is already running",
                "Wait until it ends, or cancel it with a DELETE request.");
  verifications_[id] = std::make_shared<Verification>(entry.timeline, entry.wal_sources(request.safekeepers), request,
                                                      from, to, metrics_);
  return {};
}

Result<std::shared_ptr<Verification>> Verifications::find(const TenantTimelineId& id) const {
  MutexLock lock(mutex_);
  const auto found = verifications_.find(id);
  if (found == verifications_.end()) return fail(ErrorCode::kNotFound, "no verification of this timeline was started");
  return found->second;
}

Result<VerifyState> Verifications::state(const TenantTimelineId& id) const {
  HELIUM_ASSIGN(const auto verification, find(id));
  return verification->state();
}

Status Verifications::cancel(const TenantTimelineId& id) {
  HELIUM_ASSIGN(const auto verification, find(id));
  verification->cancel();
  return {};
}

void Verifications::stop() {
  std::map<TenantTimelineId, std::shared_ptr<Verification>> verifications;
  {
    MutexLock lock(mutex_);
    verifications.swap(verifications_);
  }
  for (const auto& [id, verification] : verifications) verification->cancel();
}

}  // namespace helium::pageserver
