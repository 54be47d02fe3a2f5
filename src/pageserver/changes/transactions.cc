#include "pageserver/changes/transactions.h"

#include <algorithm>
#include <set>

#include "common/redo/slru_layout.h"

namespace helium::pageserver {
namespace {

constexpr uint64_t kFirstNormalXid = 3;
constexpr int kXactCommitted = 1, kXactAborted = 2;  // XidStatus

int xact_status(ByteView page, uint32_t xid) {
  const uint32_t index = xid % redo::kClogXidsPerPage;
  return (static_cast<int>(page[index / 4]) >> (index % 4 * 2)) & 3;
}

// Returns a page of pg_xact, or nothing if the state does not have it yet or has truncated it.
Result<std::optional<layer::SharedBytes>> read_xact_page(const TimelineState& state, uint32_t page_number) {
  const pg::SlruSegment segment{pg::SlruKind::kClog, page_number / pg::kSlruSegPages};
  const PageReader& reader = state.timeline->reader();
  HELIUM_ASSIGN(const auto pages, reader.slru_size(segment, state.lsn));
  if (!pages || *pages <= page_number % pg::kSlruSegPages) return std::nullopt;
  return reader.get_slru_page(segment, page_number % pg::kSlruSegPages, state.lsn);
}

// Returns the full xid of an xid that precedes `next_full_xid`, or nothing if it does not precede it.
std::optional<uint64_t> preceding_full_xid(uint32_t xid, uint64_t next_full_xid) {
  const uint32_t age = static_cast<uint32_t>(next_full_xid) - xid;
  if (age == 0 || age > INT32_MAX || age > next_full_xid) return std::nullopt;
  return next_full_xid - age;
}

// Returns the XidStatus, or nothing if pg_xact does not have the xid's page.
Result<std::optional<int>> read_xact_status(const TimelineState& state, uint64_t full_xid) {
  const auto xid = static_cast<uint32_t>(full_xid);
  HELIUM_ASSIGN(const auto page, read_xact_page(state, xid / redo::kClogXidsPerPage));
  if (!page) return std::nullopt;
  return xact_status(*page, xid);
}

}  // namespace

Result<LateTransactions> find_late_transactions(const TimelineState& a, const TimelineState& b,
                                                const PositionVersion& fork, Clock::time_point deadline) {
  using layer::Key;
  const layer::KeyRange xact_keys{Key::slru_block({pg::SlruKind::kClog, 0}, 0),
                                  Key::slru_block({pg::SlruKind::kMultixactMembers, 0}, 0)};
  const uint64_t next_full_xid = fork.value.next_full_xid;
  std::set<uint32_t> pages;
  for (const TimelineState& state : {a, b}) {
    HELIUM_TRY(state.timeline->store()->reader().scan_changed(
        {.keys = xact_keys, .after = fork.lsn, .at = state.lsn, .deadline = deadline}, [&](const Key& key) -> Status {
          const uint32_t page = key.slru_segment().segno * pg::kSlruSegPages + key.blkno();
          if (preceding_full_xid(page * redo::kClogXidsPerPage, next_full_xid)) pages.insert(page);
          return {};
        }));
  }
  LateTransactions late{.oldest_full_xid = next_full_xid};
  for (const uint32_t page : pages) {
    HELIUM_ASSIGN(const auto in_a, read_xact_page(a, page));
    HELIUM_ASSIGN(const auto in_b, read_xact_page(b, page));
    if (!in_a || !in_b) continue;
    for (uint32_t first = 0; first < redo::kClogXidsPerPage; first += 4) {
      if (in_a->data()[first / 4] == in_b->data()[first / 4]) continue;
      for (uint32_t index = first; index < first + 4; ++index) {
        if ((xact_status(*in_a, index) == kXactCommitted) == (xact_status(*in_b, index) == kXactCommitted)) continue;
        if (const auto full_xid = preceding_full_xid(page * redo::kClogXidsPerPage + index, next_full_xid)) {
          ++late.count;
          late.oldest_full_xid = std::min(late.oldest_full_xid, *full_xid);
        }
      }
    }
  }
  return late;
}

Result<std::optional<Lsn>> last_lsn_before(const TimelineState& last, uint64_t full_xid) {
  const auto has_begun = [&](const TimelineState& state) -> Result<bool> {
    HELIUM_ASSIGN(const PositionVersion position, last_position(state));
    return position.value.next_full_xid > full_xid;
  };
  const auto boundary = find_boundary(last, has_begun);
  if (boundary && !*boundary) return std::nullopt;
  const auto position = boundary ? last_position((*boundary)->before) : fail(boundary.error());
  if (position) return position->lsn;
  if (position.error().code == ErrorCode::kLsnTooOld) return std::nullopt;  // The GC cutoff has just advanced.
  return fail(position.error());
}

Result<TransactionOutcome> find_transaction(const TimelineState& state, uint64_t xid) {
  using Kind = TransactionOutcome::Kind;
  HELIUM_TRY(check_readable(state));
  HELIUM_ASSIGN(const PositionVersion end, last_position(state));
  const uint64_t next_full_xid = end.value.next_full_xid;
  const bool has_wrapped = next_full_xid > UINT32_MAX;
  TransactionOutcome outcome{.kind = Kind::kTooOld, .full_xid = xid};
  if (xid >= next_full_xid) return TransactionOutcome{.kind = Kind::kUnknown, .full_xid = xid};
  const auto full_xid = preceding_full_xid(static_cast<uint32_t>(xid), next_full_xid);
  if (static_cast<uint32_t>(xid) < kFirstNormalXid || !full_xid) return outcome;
  if (*full_xid != xid && !(has_wrapped && xid <= UINT32_MAX)) return outcome;
  outcome.full_xid = *full_xid;

  HELIUM_ASSIGN(const auto status, read_xact_status(state, *full_xid));
  if (!status) return outcome;
  if (*status != kXactCommitted) {
    outcome.kind = *status == kXactAborted ? Kind::kAborted : Kind::kInProgress;
    return outcome;
  }
  // Every commit stores a position, and the page of pg_xact is read only once for each position that the search visits.
  std::optional<Lsn> last_false_lsn, last_true_lsn;
  const auto is_committed = [&](const TimelineState& probe) -> Result<bool> {
    HELIUM_ASSIGN(const PositionVersion position, last_position(probe));
    // Before the xid was assigned, its page may belong to an earlier epoch.
    if (position.value.next_full_xid <= *full_xid || position.lsn == last_false_lsn) return false;
    if (position.lsn == last_true_lsn) return true;
    HELIUM_ASSIGN(const auto probed, read_xact_status(probe, *full_xid));
    (probed == kXactCommitted ? last_true_lsn : last_false_lsn) = position.lsn;
    return probed == kXactCommitted;
  };
  HELIUM_ASSIGN(const auto boundary, find_boundary(state, is_committed));
  if (!boundary || !boundary->first_lsn) return outcome;

  const Timeline& timeline = *boundary->before.timeline;
  outcome.kind = Kind::kCommitted;
  outcome.commit = {&timeline, *boundary->first_lsn};
  HELIUM_ASSIGN(const PositionVersion at_commit, last_position(outcome.commit));
  HELIUM_ASSIGN(const PositionVersion before, last_position(boundary->before));
  outcome.commit_time = from_pg_time(at_commit.value.time);
  outcome.before_lsn = std::max(before.lsn, timeline.oldest_lsn());
  return outcome;
}

}  // namespace helium::pageserver
