#include "pageserver/shards/other_shards.h"
#include "pageserver/format.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::pageserver {
namespace {

// When computes switch to a new shard, their reads may wait until it has ingested this much.
constexpr uint64_t kLagAtCommitMax = 4 << 20;
constexpr std::chrono::seconds kReportLifetime{3};

std::chrono::seconds pause_after_polls(uint32_t polls_without_progress) {
  return std::chrono::seconds(std::min(polls_without_progress / 16, 60u));
}

}  // namespace

void ShardStatus::add(const TimelineReport& timeline, Lsn commit_lsn) {
  physical_bytes += timeline.physical_bytes;
  resident_bytes += timeline.resident_bytes;
  unfiltered_bytes += timeline.unfiltered_bytes;
  const auto behind = [&](Lsn lsn) { return lsn.is_valid() && lsn < commit_lsn ? commit_lsn - lsn : 0; };
  lag_bytes = std::max<uint64_t>(lag_bytes, behind(timeline.readable_lsn));
  upload_lag_bytes = std::max<uint64_t>(upload_lag_bytes, behind(timeline.uploaded_lsn));
  if (error.empty()) error = timeline.error;
  if (error.empty() && behind(timeline.readable_lsn) > 0) error = timeline.ingest_error;
}

Result<ShardMap> OtherShards::map() const {
  const MutexLock lock(mutex_);
  return map_;
}

void OtherShards::set_map(Result<ShardMap> map) {
  const MutexLock lock(mutex_);
  map_ = std::move(map);
  if (!map_) return;
  shards_.resize(map_->count());
  for (uint32_t number = 1; number < shards_.size(); ++number)
    if (shards_[number].split != map_->splits[number]) shards_[number] = {.split = map_->splits[number]};
}

void OtherShards::discard_reports() {
  const MutexLock lock(mutex_);
  for (Shard& shard : shards_) shard = {.split = shard.split};
  first_valid_sequence_ = sequence_ + 1;
}

const OtherShards::TimelineState& OtherShards::state_of(uint32_t number, const TimelineId& timeline) const {
  static const TimelineState* const unknown = new TimelineState();
  const auto found = shards_[number].timelines.find(timeline);
  return found == shards_[number].timelines.end() ? *unknown : found->second;
}

Lsn OtherShards::uploaded_lsn(const TimelineId& timeline) const {
  const MutexLock lock(mutex_);
  Lsn lowest = map_ ? Lsn::max() : Lsn();
  for (uint32_t number = 1; number < shards_.size(); ++number) {
    const Lsn lsn = state_of(number, timeline).report.uploaded_lsn;
    if (lsn.is_valid() || bug_ != ShardBug::kIgnoresSilentShards) lowest = std::min(lowest, lsn);
  }
  return lowest;
}

bool OtherShards::can_serve(const TimelineId& timeline) const {
  const MutexLock lock(mutex_);
  for (uint32_t number = 1; map_ && number < map_->serving_count(); ++number)
    if (!state_of(number, timeline).applied) return false;
  return map_.has_value();
}

std::optional<ShardUpdate> OtherShards::next_update(const ShardId& id, Timelines timelines,
                                                    const std::function<bool(const TimelineId&)>& is_deleted,
                                                    Urgency urgency, Time now) {
  const MutexLock lock(mutex_);
  if (!map_ || !map_->lists(id)) return std::nullopt;
  Shard& shard = shards_[id.number];
  if (urgency == Urgency::kIfHealthy && !shard.error.empty()) return std::nullopt;
  ShardUpdate update{.sequence = ++sequence_, .map = *map_, .wants_all_timelines = shard.needs_full_report};
  bool is_due = urgency != Urgency::kWhenDue || now >= shard.next_poll;
  for (const TimelineUpdate& each : timelines) {
    TimelineState& state = shard.timelines[each.description.id];
    is_due |= std::exchange(state.sent, each.description) != each.description;
    if (shard.needs_full_report || state.applied != each.description || !state.report.error.empty() ||
        std::min(state.report.uploaded_lsn, state.report.readable_lsn) < each.readable_lsn ||
        state.report.unfiltered_bytes > 0)
      update.timelines.push_back(each);
  }
  for (const auto& [timeline, state] : shard.timelines)
    if (is_deleted(timeline)) update.deleted.push_back(to_string(timeline));
  const bool has_content = update.wants_all_timelines || !update.timelines.empty() || !update.deleted.empty();
  return urgency == Urgency::kAlways || (is_due && has_content) ? std::optional(std::move(update)) : std::nullopt;
}

void OtherShards::on_response(const ShardId& id, const ShardUpdate& update, const Result<ShardReport>& report,
                              Time now) {
  const MutexLock lock(mutex_);
  if (!map_ || !map_->lists(id) || update.sequence < first_valid_sequence_) return;
  Shard& shard = shards_[id.number];
  shard.error = report ? "" : report.error().message;
  if (!report) {
    shard.needs_full_report = true;
    return;
  }
  // A new owner of the shard may have started from older indexes.
  shard.needs_full_report =
      std::exchange(shard.generation, report->generation) != report->generation && !update.wants_all_timelines;
  if (update.wants_all_timelines) shard.reported_at = now;
  for (const std::string& deleted : update.deleted) shard.timelines.erase(*parse_timeline_id(deleted));
  ++shard.polls_without_progress;
  for (const TimelineReport& each : report->timelines)
    if (std::exchange(shard.timelines[each.id].report, each) != each) shard.polls_without_progress = 0;
  shard.next_poll = now + pause_after_polls(shard.polls_without_progress);
  for (const TimelineUpdate& each : update.timelines) {
    TimelineState& state = shard.timelines[each.description.id];
    if (!state.report.error.empty()) continue;
    state.applied = each.description;
    // Compare with the source and not with shard 0, because a restore leaves timelines that end differently on each
    // shard.
    const uint32_t source = id.number % each.description.shard_count;
    state.source_lsn = source == 0 ? each.readable_lsn : state_of(source, each.description.id).report.readable_lsn;
    if (!state.first_source_lsn.is_valid()) state.first_source_lsn = state.source_lsn;
  }
}

void OtherShards::request_fresh_reports(Time now) {
  const MutexLock lock(mutex_);
  for (Shard& shard : shards_) {
    if (now - shard.reported_at < kReportLifetime) continue;
    shard.needs_full_report = true;
    shard.next_poll = now;
  }
}

Status OtherShards::check_has(uint32_t number, const TimelineDescription& timeline) const {
  const TimelineState& state = state_of(number, timeline.id);
  if (state.applied && state.applied->ancestor_id == timeline.ancestor_id &&
      state.applied->shard_count == timeline.shard_count)
    return {};
  const std::string& reason = shards_[number].error.empty() ? state.report.error : shards_[number].error;
  return fail(ErrorCode::kUnavailable,
              fmt::format("shard {} is not up to date on timeline {}{}{}", number, timeline.id,
                          reason.empty() ? "" : ": ", reason),
              "Try again later.");
}

Status OtherShards::check_in_step(Timelines timelines) const {
  const MutexLock lock(mutex_);
  HELIUM_TRY(Result<ShardMap>(map_));
  for (uint32_t number = 1; number < shards_.size(); ++number)
    for (const TimelineUpdate& each : timelines) HELIUM_TRY(check_has(number, each.description));
  return {};
}

Status OtherShards::check_may_commit(Timelines timelines) const {
  const MutexLock lock(mutex_);
  HELIUM_TRY(Result<ShardMap>(map_));
  for (uint32_t number = map_->former_count(); number < shards_.size(); ++number) {
    const auto not_ready = [&](std::string_view reason) {
      return fail(ErrorCode::kUnavailable, fmt::format("shard {} is not ready: {}", number, reason),
                  "Try again later.");
    };
    if (!shards_[number].error.empty()) return not_ready(shards_[number].error);
    if (shards_[number].generation == 0) return not_ready("it has not reported yet");
    for (const TimelineUpdate& each : timelines) {
      HELIUM_TRY(check_has(number, each.description));
      const TimelineState& state = state_of(number, each.description.id);
      const TimelineReport& report = state.report;
      if (!report.error.empty()) return not_ready(report.error);
      if (report.unfiltered_bytes > 0) return not_ready("it is removing the blocks of other shards");
      if (report.uploaded_lsn < each.description.cutoff_lsn) return not_ready("it is uploading");
      if (report.readable_lsn < state.first_source_lsn || report.readable_lsn + kLagAtCommitMax < state.source_lsn)
        return not_ready(report.ingest_error.empty() ? "it is ingesting WAL" : report.ingest_error);
    }
  }
  return {};
}

ShardStatus OtherShards::status(const ShardId& id, Timelines timelines) const {
  const MutexLock lock(mutex_);
  ShardStatus status{.id = to_string(id), .number = id.number};
  if (!map_ || !map_->lists(id)) return status;
  status.error = shards_[id.number].error;
  for (const TimelineUpdate& each : timelines) {
    const TimelineState& state = state_of(id.number, each.description.id);
    status.missing_timelines += !state.report.uploaded_lsn.is_valid();
    // A timeline without safekeepers gets no more WAL, so no shard lags on it.
    status.add(state.report, each.safekeepers.empty() ? Lsn() : each.readable_lsn);
  }
  return status;
}

}  // namespace helium::pageserver
