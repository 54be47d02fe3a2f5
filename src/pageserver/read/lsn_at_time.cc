#include "pageserver/read/lsn_at_time.h"

#include <algorithm>

#include "pageserver/layer/format/timeline_index.h"
#include "pageserver/ingest/commit_times.h"
#include "pageserver/format.h"
#include "pageserver/read/source_times.h"

namespace helium::pageserver {
namespace {

// Each step of the binary search examines this many commits, and goes in the direction that most of their times
// indicate. A few commits with wrong times therefore do not mislead it.
constexpr size_t kCommitsPerStep = 7;
constexpr size_t kCommitsAtBoundary = 2 * kCommitsPerStep;

// Returns the first LSN in (low, high) for which `is_beyond` is true, or `high`. It is assumed to be false at `low`.
template <typename Predicate>
Result<Lsn> first_lsn_beyond(Lsn low, Lsn high, const Predicate& is_beyond) {
  while (high - low > 1) {
    const Lsn middle = low + (high - low) / 2;
    HELIUM_ASSIGN(const bool beyond, is_beyond(middle));
    (beyond ? high : low) = middle;
  }
  return high;
}

class TimeSearch {
 public:
  TimeSearch(const Timeline& timeline, Timestamp time)
      : timeline_(timeline),
        store_(*timeline.store()),
        time_(time),
        now_(timeline.now()),
        oldest_lsn_(timeline.oldest_lsn()) {}

  Result<Lsn> run() const {
    const Lsn end = timeline_.readable_lsn();
    const auto is_too_late = [&](Lsn lsn) -> Result<bool> {
      HELIUM_ASSIGN(const std::vector<TimedCommit> commits, commits_until(lsn, kCommitsPerStep));
      return count_later_commits(commits, time_) > kCommitsPerStep / 2;
    };
    HELIUM_ASSIGN(const Lsn too_late, first_lsn_beyond(oldest_lsn_, end + 1, is_too_late));
    HELIUM_ASSIGN(std::vector<TimedCommit> commits, commits_until(std::min(too_late, end), kCommitsAtBoundary));
    if (commits.empty()) return search_without_commits(end);
    HELIUM_TRY(check_against_checkpoint(commits.front()));

    // Fail if the requested time is too old. The oldest valid time is that of the last commit at or before the start of
    // the retained history.
    const size_t count = count_commits_until(commits, time_);
    if (count < commits.size() && commits[count].end_lsn <= oldest_lsn_) {
      const auto inside = std::ranges::upper_bound(commits, oldest_lsn_, {}, &TimedCommit::end_lsn);
      return too_old_error(corrected_times(commits)[static_cast<size_t>(inside - commits.begin()) - 1]);
    }
    if (count == 0) return search_without_commits(Lsn(commits.front().end_lsn.bytes() - 1));
    const Lsn commit_lsn = commits[count - 1].end_lsn;
    return commit_lsn >= oldest_lsn_ || is_inherited_and_retained(commit_lsn) ? Result<Lsn>(commit_lsn)
                                                                              : oldest_retained_lsn();
  }

 private:
  struct StoredPosition {
    Lsn lsn;
    WalPosition value;
  };

  // Returns the last stored WalPosition at or before `lsn`. It is all zeros if there is none.
  Result<StoredPosition> position_at(Lsn lsn) const {
    HELIUM_ASSIGN(const auto stored, store_.reader().get_latest(layer::Key::wal_position(), lsn));
    if (!stored) return StoredPosition();
    HELIUM_ASSIGN(const WalPosition value, decode_wal_position(stored->bytes));
    return StoredPosition{stored->lsn, value};
  }

  // Returns the last `limit` commits up to `lsn` in WAL order, or fewer if the retained history has no more.
  Result<std::vector<TimedCommit>> commits_until(Lsn lsn, size_t limit) const {
    const auto is_expired = [](const auto& read) { return !read && read.error().code == ErrorCode::kLsnTooOld; };
    std::vector<TimedCommit> commits;
    while (commits.size() < limit) {
      const Result<StoredPosition> found = position_at(lsn);
      if (is_expired(found) && !commits.empty()) break;
      if (!found) return fail(found.error());
      const Lsn commit_lsn = found->value.commit_lsn;
      if (!commit_lsn.is_valid()) break;
      // Only the WalPosition stored at the commit itself has the commit's arrival time. If that one has expired, use
      // the arrival in the later WalPosition as an upper bound.
      const Result<StoredPosition> commit_position = commit_lsn == found->lsn ? found : position_at(commit_lsn);
      if (!commit_position && !is_expired(commit_position)) return fail(commit_position.error());
      commits.push_back({commit_lsn, from_pg_time(found->value.time),
                         from_pg_time((commit_position ? commit_position : found)->value.arrival)});
      lsn = Lsn(commit_lsn.bytes() - 1);
    }
    std::ranges::reverse(commits);
    return commits;
  }

  Result<Timestamp> checkpoint_time_at(Lsn lsn) const {
    HELIUM_ASSIGN(const auto stored, store_.reader().get_latest(layer::Key::checkpoint(), lsn));
    HELIUM_ASSIGN(const pg::Checkpoint checkpoint,
                  pg::decode_checkpoint(stored ? stored->bytes.view() : ByteView(), timeline_.pg_version()));
    return Timestamp(std::chrono::seconds(checkpoint.time));
  }

  // Corrects the time of the oldest commit under consideration if the compute's clock was behind. There is no earlier
  // commit to compare it with, so it is compared with the last checkpoint before it. If the commit seems to be clearly
  // older than that checkpoint, its arrival time at the pageserver is used instead.
  Status check_against_checkpoint(TimedCommit& commit) const {
    if (commit.end_lsn < oldest_lsn_) return {};
    HELIUM_ASSIGN(const Timestamp checkpoint, checkpoint_time_at(commit.end_lsn));
    if (checkpoint > commit.time + kCommitReorderMax && checkpoint <= commit.arrival) commit.time = commit.arrival;
    return {};
  }

  bool is_inherited_and_retained(Lsn lsn) const {
    if (!store_.ancestor() || oldest_lsn_ != store_.start_lsn()) return false;
    std::shared_ptr<layer::TimelineStore> owner = store_.ancestor();
    while (owner->ancestor() && lsn <= owner->start_lsn()) owner = owner->ancestor();
    return lsn >= owner->first_lsn() && owner->index()->retention.retains(layer::KeyRange::all(), lsn);
  }

  // Returns the oldest retained LSN, as a substitute for a commit that is no longer retained. Returns kLsnTooOld if the
  // WAL at that LSN arrived after the requested time.
  Result<Lsn> oldest_retained_lsn() const {
    HELIUM_ASSIGN(const StoredPosition position, position_at(oldest_lsn_));
    const Timestamp arrival = from_pg_time(position.value.arrival);
    if (time_ < arrival && arrival <= now_) return too_old_error(arrival);
    return oldest_lsn_;
  }

  std::unexpected<Error> too_old_error(Timestamp oldest_time) const {
    const bool is_branch_point = timeline_.ancestor() && oldest_lsn_ == timeline_.start_lsn();
    return fail(
        ErrorCode::kLsnTooOld,
        fmt::format("{} is older than the retained history of timeline {}, which begins at {} ({})",
                    format_timestamp(time_), timeline_.id().timeline, format_timestamp(oldest_time), oldest_lsn_),
        is_branch_point ? "To go further back, use the branch's ancestor. After a restore, that is the backup "
                          "branch."
                        : "");
  }

  // --- The search before the first commit that run() has examined ---

  struct HighestTime {
    Timestamp time;
    bool is_estimate = false;
  };

  // Returns the WalPosition::time at `lsn`, which this search takes as the highest time so far. If a WalPosition has no
  // time, the search continues with the previous one, down to the LSN `floor`.
  Result<std::optional<HighestTime>> highest_time_at(Lsn lsn, Lsn floor) const {
    while (true) {
      HELIUM_ASSIGN(const StoredPosition position, position_at(lsn));
      const Timestamp time = from_pg_time(position.value.time);
      if (time > now_ + kClockSkewMax) return HighestTime{flush_time_of(position.lsn), true};
      if (position.value.time != 0) return HighestTime{time};
      if (position.lsn <= floor) return std::nullopt;
      lsn = Lsn(position.lsn.bytes() - 1);
    }
  }

  // Returns the time at which the store flushed `lsn`, which is an upper bound for the time of a commit there. It
  // replaces a stored time that lies in the future.
  Timestamp flush_time_of(Lsn lsn) const {
    const auto index = store_.index();
    const auto sample = std::ranges::lower_bound(index->samples, lsn, {}, &layer::LsnAndTime::lsn);
    return sample == index->samples.end() ? now_ : Timestamp(std::chrono::seconds(sample->time + 1));
  }

  // Searches for the requested time in the WAL up to `end`, without using WalPosition::commit_lsn. An increase of the
  // stored time marks the end of a transaction.
  Result<Lsn> search_without_commits(Lsn end) const {
    HELIUM_ASSIGN(const auto time_at_oldest, highest_time_at(oldest_lsn_, oldest_lsn_));
    HELIUM_ASSIGN(const Timestamp oldest_time,
                  time_at_oldest ? Result<Timestamp>(time_at_oldest->time) : checkpoint_time_at(oldest_lsn_));
    if (time_ < oldest_time) return too_old_error(oldest_time);
    const auto first_later_than = [&](Timestamp time, Lsn high) {
      Lsn floor = oldest_lsn_;
      return first_lsn_beyond(oldest_lsn_, high, [&](Lsn lsn) -> Result<bool> {
        HELIUM_ASSIGN(const auto highest, highest_time_at(lsn, floor));
        if (highest && highest->time > time) return true;
        floor = lsn;
        return false;
      });
    };
    HELIUM_ASSIGN(const Lsn too_late, first_later_than(time_, end + 1));
    Lsn last_lsn_in_time(too_late.bytes() - 1);
    HELIUM_ASSIGN(const auto last, highest_time_at(last_lsn_in_time, oldest_lsn_));
    if (!last || (time_at_oldest && last->time == time_at_oldest->time && !last->is_estimate)) return oldest_lsn_;
    if (!last->is_estimate) {
      HELIUM_ASSIGN(last_lsn_in_time, first_later_than(last->time - std::chrono::microseconds(1), last_lsn_in_time));
    }
    HELIUM_ASSIGN(const StoredPosition position, position_at(last_lsn_in_time));
    return std::max(position.lsn, oldest_lsn_);
  }

  const Timeline& timeline_;
  const layer::TimelineStore& store_;
  const Timestamp time_, now_;
  const Lsn oldest_lsn_;  // The start of the retained history.
};

}  // namespace

Result<Lsn> lsn_at_time(const Timeline& timeline, Timestamp time) {
  if (!timeline.has_inherited_data()) return fail(timeline.ancestor_lag_error());
  return TimeSearch(timeline, time).run();
}

Result<SourcePoint> lsn_at_source_time(const Timeline& timeline, Timestamp time, Lsn end) {
  if (!timeline.has_inherited_data()) return fail(timeline.ancestor_lag_error());
  const Lsn oldest = timeline.oldest_lsn();
  end = std::max(oldest, std::min(end, timeline.readable_lsn()));
  const auto is_too_late = [&](Lsn lsn) -> Result<bool> {
    HELIUM_ASSIGN(const SourceBatch batch, source_batch_at(*timeline.store(), lsn));
    return batch.first() > time;
  };
  HELIUM_ASSIGN(const Lsn too_late, first_lsn_beyond(oldest, end + 1, is_too_late));
  HELIUM_ASSIGN(const SourceBatch batch, source_batch_at(*timeline.store(), Lsn(too_late.bytes() - 1)));
  if (!batch.commit_lsn.is_valid() || (batch.commit_lsn <= oldest && time < batch.last())) {
    HELIUM_ASSIGN(const SourceBatch first,
                  source_batch_at(*timeline.store(), batch.commit_lsn.is_valid() ? oldest : std::min(too_late, end)));
    return fail(ErrorCode::kLsnTooOld,
                fmt::format("{} is older than the retained history of timeline {}, which begins at {}",
                            format_timestamp(time), timeline.id().timeline, format_timestamp(first.last())));
  }
  if (time < batch.last())
    return fail(
        ErrorCode::kInvalid,
        fmt::format(
            "the source's changes around {} were applied together, so the nearest states are those of '{}' and '{}'",
            format_timestamp(time), format_timestamp(batch.first() - std::chrono::microseconds(1)),
            format_timestamp(batch.last())),
        "Choose one of these times.");
  return SourcePoint{std::max(batch.commit_lsn, oldest), too_late <= end || time == batch.last()};
}

}  // namespace helium::pageserver
