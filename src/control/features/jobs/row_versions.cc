#include "control/features/jobs/row_versions.h"

#include <algorithm>
#include <utility>

namespace helium::jobs {
namespace {

constexpr uint64_t kLsnStep = 8;  // WAL records are aligned to this many bytes.
// The number of recent transactions among which the one that deleted the row is searched.
constexpr uint64_t kDeleterCandidates = 256;
// The number of states that are read between those at doubling distances, before a row counts as not found.
constexpr size_t kGapReadsMax = 20;

Lsn midpoint(Lsn low, Lsn high) { return low + std::max(kLsnStep, (high - low) / 2 / kLsnStep * kLsnStep); }

// Returns the columns whose values differ. A column that only the newer version has counts if nothing else differs,
// because its value may otherwise be a default that a later ALTER TABLE gave to all rows.
std::vector<int> changed_columns(const RowFields& older, const RowFields& newer) {
  std::vector<int> changed, added;
  for (const auto& [number, field] : newer) {
    const auto before = older.find(number);
    if (before == older.end()) {
      if (field.value) added.push_back(number);
    } else if (before->second.value != field.value || before->second.digest != field.digest) {
      changed.push_back(number);
    }
  }
  return changed.empty() ? added : changed;
}

class VersionSearch {
 public:
  VersionSearch(RowSource& source, size_t reads_max, const std::function<bool(const RowVersion&)>& emit)
      : source_(source), reads_left_(reads_max), emit_(emit) {}

  Result<std::string> run(Lsn lsn, RowInState row) {
    Reading current{lsn, std::move(row)};
    if (!current.row.fields) {
      Reading absent = std::move(current);
      HELIUM_ASSIGN(std::optional<Reading> present, find_earlier_row(absent));
      if (!present) {
        HELIUM_ASSIGN(present, search_gaps(absent));
      }
      if (present) HELIUM_TRY(bisect_deletion(*present, absent));
      if (reads_left_ == 0) return "limit";
      if (!present) return has_found_creation_ ? "created" : "retention";
      HELIUM_ASSIGN(std::optional<RowCommit> commit, find_deleter(*present, absent));
      if (!emit_({.change = "removed", .fields = std::nullopt, .commit = std::move(commit)})) return "limit";
      current = std::move(*present);
    }
    return follow_xmin(std::move(current));
  }

 private:
  struct Reading {
    Lsn lsn;
    RowInState row;
  };

  // The unread history between two states that do not have the row.
  struct Gap {
    Lsn low;
    Reading high;
  };

  Result<Reading> read(Lsn lsn) {
    --reads_left_;
    HELIUM_ASSIGN(RowInState row, source_.read(lsn));
    return Reading{lsn, std::move(row)};
  }

  // Returns an earlier state that has the row, and moves `absent` back to the oldest state after it that was read.
  Result<std::optional<Reading>> find_earlier_row(Reading& absent) {
    const Lsn end = absent.lsn;
    Lsn floor;  // The table cannot be read at or before this LSN.
    while (absent.lsn - floor > kLsnStep && reads_left_ > 0) {
      const uint64_t distance = std::max(kLsnStep, end - absent.lsn);
      const Lsn target =
          distance < absent.lsn - floor ? Lsn(absent.lsn.bytes() - distance) : midpoint(floor, absent.lsn);
      HELIUM_ASSIGN(const std::optional<Lsn> state, source_.state_at(target));
      if (state && *state > floor) {
        HELIUM_ASSIGN(Reading earlier, read(*state));
        if (earlier.row.fields) return earlier;
        if (earlier.row.has_table) {
          gaps_.push_back({earlier.lsn, std::move(absent)});
          absent = std::move(earlier);
          continue;
        }
        has_found_creation_ = true;
      }
      floor = target;
    }
    return std::nullopt;
  }

  // Reads more of the states that find_earlier_row() has skipped: first the start of the branch, and then the middle of
  // the largest gap. If it finds the row, it sets `absent` to the end of that gap.
  Result<std::optional<Reading>> search_gaps(Reading& absent) {
    const Lsn start = source_.branch_start();
    const auto has_start = [&](const Gap& gap) { return gap.low < start && start < gap.high.lsn; };
    for (size_t reads = 0; reads < kGapReadsMax && reads_left_ > 0 && !gaps_.empty();) {
      Gap& gap = *std::ranges::max_element(
          gaps_, {}, [&](const Gap& each) { return has_start(each) ? UINT64_MAX : each.high.lsn - each.low; });
      const Lsn target = has_start(gap) ? start : midpoint(gap.low, gap.high.lsn);
      std::optional<Lsn> state;
      // If the first half of the gap has no state, its last state is taken instead.
      for (const Lsn each : {target, Lsn(gap.high.lsn.bytes() - kLsnStep)}) {
        if (state > gap.low || each >= gap.high.lsn) continue;
        HELIUM_ASSIGN(state, source_.state_at(each));
      }
      if (state <= gap.low) {
        gaps_.erase(gaps_.begin() + (&gap - gaps_.data()));
        continue;
      }
      ++reads;
      HELIUM_ASSIGN(Reading between, read(*state));
      if (between.row.fields) {
        absent = gap.high;
        return between;
      }
      const Lsn low = std::exchange(gap.low, between.lsn);
      gaps_.push_back({low, std::move(between)});
    }
    return std::nullopt;
  }

  // Moves the two states toward each other until no state is between them.
  Status bisect_deletion(Reading& present, Reading& absent) {
    Lsn low = present.lsn;  // No other state is between `present` and this LSN.
    while (absent.lsn - low > kLsnStep && reads_left_ > 0) {
      const Lsn target = midpoint(low, absent.lsn);
      HELIUM_ASSIGN(const std::optional<Lsn> state, source_.state_at(target));
      if (state && *state > low) {
        HELIUM_ASSIGN(Reading middle, read(*state));
        if (!middle.row.fields) {
          absent = std::move(middle);
          continue;
        }
        present = std::move(middle);
      }
      low = target;
    }
    return {};
  }

  // The row's xmax names the transaction only if its DELETE came before the state `present`. Otherwise the transaction
  // is usually one of the newest.
  Result<std::optional<RowCommit>> find_deleter(const Reading& present, const Reading& absent) {
    std::vector<uint64_t> candidates;
    if (present.row.xmax != 0) candidates.push_back(present.row.xmax);
    for (uint64_t age = 1; age <= kDeleterCandidates && age < absent.row.next_xid; ++age)
      candidates.push_back(absent.row.next_xid - age);
    for (const uint64_t xid : candidates) {
      HELIUM_ASSIGN(const std::optional<RowCommit> commit, source_.find_commit(xid, absent.lsn));
      if (commit && commit->lsn > present.lsn) return commit;
    }
    return RowCommit{.xid = 0, .lsn = absent.lsn, .before_lsn = present.lsn, .time = ""};
  }

  Result<std::string> follow_xmin(Reading current) {
    while (reads_left_ > 0) {
      HELIUM_ASSIGN(const std::optional<RowCommit> commit, source_.find_commit(current.row.xmin, current.lsn));
      RowVersion version{.change = "unknown", .fields = current.row.fields, .commit = commit};
      std::optional<Lsn> before;
      if (commit && commit->before_lsn < current.lsn) {
        HELIUM_ASSIGN(before, source_.state_at(commit->before_lsn));
      }
      if (!before) {
        emit_(version);
        return "retention";
      }
      HELIUM_ASSIGN(current, read(*before));
      if (!current.row.fields) {
        version.change = "added";
        emit_(version);
        return "created";
      }
      version.change = "changed";
      version.changed_columns = changed_columns(*current.row.fields, *version.fields);
      if (!version.changed_columns.empty() && !emit_(version)) break;
    }
    return "limit";
  }

  RowSource& source_;
  size_t reads_left_;
  const std::function<bool(const RowVersion&)>& emit_;
  std::vector<Gap> gaps_;
  bool has_found_creation_ = false;  // True if a state without the table was read.
};

}  // namespace

Result<std::string> find_row_versions(RowSource& source, Lsn lsn, RowInState newest, size_t reads_max,
                                      const std::function<bool(const RowVersion&)>& emit) {
  return VersionSearch(source, reads_max, emit).run(lsn, std::move(newest));
}

}  // namespace helium::jobs
