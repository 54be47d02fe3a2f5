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

Result<std::pair<Lsn, Lsn>> range_to_verify(const Timeline& timeline, const VerifyRequest& request) {
  if (timeline.shard_id().number != 0) {
    if (!request.from_lsn || !request.to_lsn || request.shard_count == 0)
      return fail(ErrorCode::kInvalid, "a verification must be requested from shard 0");
    if (request.shard_count != timeline.shard_count())
      return fail(ErrorCode::kUnavailable, "the project is being split", "Try again later.");
    return std::pair(*request.from_lsn, *request.to_lsn);
  }
  if (!timeline.has_inherited_data()) return fail(timeline.ancestor_lag_error());
  const Lsn end = timeline.readable_lsn();
  const Lsn to = pg::as_record_end(request.to_lsn.value_or(end));
  if (to > end)
    return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of the timeline at {}", to, end));
  HELIUM_ASSIGN(const Lsn from, record_end_before(timeline, request.from_lsn.value_or(first_verifiable_lsn(timeline))));
  if (from > to) return fail(ErrorCode::kInvalid, fmt::format("the LSN range from {} to {} is empty", from, to));
  return std::pair(from, to);
}

}  // namespace

Verification::Verification(std::weak_ptr<Tenant> tenant, std::shared_ptr<Timeline> timeline,
                           std::vector<HostPort> sources, VerifyRequest request, Lsn from_lsn, Lsn to_lsn,
                           std::shared_ptr<Metrics> metrics)
    : tenant_(std::move(tenant)),
      timeline_(std::move(timeline)),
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
  Status status = check_all();
  if (timeline_->store()->ownership() != ownership_)
    status = fail(ErrorCode::kUnavailable, "the project was split during the verification", "Run it again.");
  for (uint32_t number = 1; !status && ownership_.number == 0 && number < ownership_.striping.count; ++number)
    (void)call_shard(number, {"DELETE", "", nullptr, kPollInterval});
  MutexLock lock(mutex_);
  using Phase = VerifyState::Phase;
  state_.phase = status                                        ? Phase::kDone
                 : status.error().code == ErrorCode::kCanceled ? Phase::kCanceled
                                                               : Phase::kFailed;
  if (!status) state_.error = status.error().full_text();
  log::info("verification ended", {{"timeline", to_string(timeline_->id())}, {"error", state_.error}});
}

Status Verification::check_all() {
  const bool is_shard_zero = ownership_.number == 0;
  HELIUM_TRY(is_shard_zero ? start_other_shards()
                           : wait_for_shard_ingest(*timeline_, to_lsn_, [this] { return canceled(); }));
  if (request_.records) HELIUM_TRY(check_records());
  if (request_.pages) HELIUM_TRY(check_pages());
  return is_shard_zero ? wait_for_other_shards() : Status();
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
      HELIUM_TRY(feed->feedback(at, std::min(at, timeline_->remote_consistent_lsn())));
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
  const auto on_progress = [this](uint64_t done, uint64_t total) {
    MutexLock lock(mutex_);
    state_.done = done;
    state_.total = total;
    return !canceled();
  };
  PageCheck::MapSource maps;
  if (ownership_.number != 0) maps = std::bind_front(&Verification::fetch_map_page, this);
  const Status done = PageCheck(timeline_->reader(), to_lsn_, on_progress, maps).run(findings);
  MutexLock lock(mutex_);
  state_.pages = std::move(findings);
  return done;
}

Status Verifications::start(const Id& id, const VerifyRequest& request) {
  HELIUM_ASSIGN(const std::shared_ptr<Tenant> tenant, tenants_.tenant(id.first));
  HELIUM_ASSIGN(const TimelineEntry entry, tenants_.find_entry(id.first, id.second));
  if (!entry.timeline) return fail(ErrorCode::kInvalid, "the timeline is broken: " + entry.broken_reason);
  const auto history_pin = entry.timeline->pin_history();
  HELIUM_ASSIGN(const auto range, range_to_verify(*entry.timeline, request));

  std::shared_ptr<Verification> previous;  // Declared first, so that it is destroyed after the lock is released.
  MutexLock lock(mutex_);
  previous = verifications_[id];
  // On another shard, a running verification is left from a run that shard 0 has abandoned.
  if (previous && previous->is_running() && id.first.number == 0)
    return fail(ErrorCode::kExists, "a verification of this timeline is already running",
                "Wait until it ends, or cancel it with a DELETE request.");
  verifications_[id] = std::make_shared<Verification>(tenant, entry.timeline, entry.wal_sources(request.safekeepers),
                                                      request, range.first, range.second, metrics_);
  return {};
}

Result<std::shared_ptr<Verification>> Verifications::find(const Id& id) const {
  MutexLock lock(mutex_);
  const auto found = verifications_.find(id);
  if (found == verifications_.end()) return fail(ErrorCode::kNotFound, "no verification of this timeline was started");
  return found->second;
}

Result<VerifyState> Verifications::state(const Id& id) const {
  HELIUM_ASSIGN(const auto verification, find(id));
  return verification->state();
}

Status Verifications::cancel(const Id& id) {
  HELIUM_ASSIGN(const auto verification, find(id));
  verification->cancel();
  return {};
}

void Verifications::stop() {
  std::map<Id, std::shared_ptr<Verification>> verifications;
  {
    MutexLock lock(mutex_);
    verifications.swap(verifications_);
  }
  for (const auto& [id, verification] : verifications) verification->cancel();
}

}  // namespace helium::pageserver
