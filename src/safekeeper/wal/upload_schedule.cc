#include "safekeeper/wal/upload_schedule.h"

#include <algorithm>

namespace helium::safekeeper {
namespace {

// Limits the memory during an outage of the store. Later WAL joins the last batch, which overstates its age.
constexpr size_t kMaxBacklogBatches = 128;
constexpr size_t kLastDelayedRank = 2;  // Higher ranks wait no longer than this one.

}  // namespace

void UploadSchedule::on_commit(Lsn commit_lsn, TimePoint now) {
  if (commit_lsn > std::max(commit_lsn_, uploaded_lsn_)) {
    // Callers may report more often than once a second, which must not use up the batches.
    const bool joins_last = has_backlog() && (backlog_.size() == kMaxBacklogBatches ||
                                              observed_at_ - backlog_.back().committed_after < interval_ / 100);
    if (joins_last)
      backlog_.back().end_lsn = commit_lsn;
    else
      backlog_.push_back({commit_lsn, observed_at_});
  }
  commit_lsn_ = std::max(commit_lsn_, commit_lsn);
  observed_at_ = now;
}

void UploadSchedule::on_uploaded(Lsn lsn) {
  if (lsn <= uploaded_lsn_) return;
  uploaded_lsn_ = lsn;
  std::erase_if(backlog_, [&](const Batch& batch) { return batch.end_lsn <= lsn; });
  if (backlog_.empty()) backlog_.shrink_to_fit();
}

void UploadSchedule::on_segments_uploaded(Lsn backup_lsn, TimePoint now) {
  if (backup_lsn > uploaded_lsn_) segment_uploaded_at_ = now;
  on_uploaded(backup_lsn);
}

void UploadSchedule::make_urgent(TimePoint now) {
  if (!is_urgent()) urgent_since_ = now;
  urgent_lsn_ = commit_lsn_;
}

Age UploadSchedule::lag(TimePoint now) const {
  if (!has_backlog()) return Age(0);
  return std::max(Age(1), std::chrono::ceil<Age>(now - backlog_.front().committed_after));
}

bool UploadSchedule::is_due(size_t rank, TimePoint now) const {
  if (!has_backlog()) return false;
  const int steps = static_cast<int>(std::min(rank, kLastDelayedRank));
  const bool is_advancing =
      segment_uploaded_at_ && now - *segment_uploaded_at_ < steps * std::min(interval_ * 2 / 5, kUploaderStallTimeout);
  const bool lacks_segment = backup_start(commit_lsn_) > uploaded_lsn_;
  if (is_advancing && (lacks_segment || !is_urgent())) return false;
  if (is_urgent() && now - urgent_since_ >= steps * kUrgentUploadStep) return true;
  // The ranks upload after 50, 65 and 80 % of the interval. The rest is left for the upload itself.
  return lag(now) >= interval_ * (50 + 15 * steps) / 100;
}

}  // namespace helium::safekeeper
