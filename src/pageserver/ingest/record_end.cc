#include "pageserver/ingest/record_end.h"

#include <algorithm>
#include <thread>

#include "pageserver/format.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_stream.h"
#include "common/walclient/wal_feed.h"

namespace helium::pageserver {
namespace {

using walclient::WalFeed;
using RecordEndClock = std::chrono::steady_clock;

Error no_record_ends_at(Lsn lsn) {
  return {.code = ErrorCode::kInvalid,
          .message = fmt::format("no WAL record ends at exactly {}", lsn),
          .hint = "Use the end LSN of a record, or omit 'exact' to round the LSN down."};
}

// Returns true if a record ends at `lsn`. Returns false if this safekeeper's committed WAL ends earlier, and raises
// `committed` to that end.
Result<bool> ask_for_record_end(const HostPort& safekeeper, const TenantTimelineId& timeline, int pg_version, Lsn lsn,
                                RecordEndClock::time_point deadline, Lsn& committed) {
  const auto left = [&] {
    return std::max(std::chrono::ceil<Timeout>(deadline - RecordEndClock::now()), Timeout(1));
  };
  HELIUM_ASSIGN(const std::unique_ptr<WalFeed> feed,
                WalFeed::connect(safekeeper, timeline, lsn, std::min<Timeout>(left(), std::chrono::seconds(2))));
  pg::WalStreamDecoder decoder(lsn, pg_version);
  while (true) {
    HELIUM_ASSIGN(const auto event, feed->next(left()));
    if (const auto* wal = std::get_if<WalFeed::Wal>(&event)) {
      decoder.feed(wal->bytes);
      const auto record = decoder.next();
      if (!record) return fail(no_record_ends_at(lsn));
      if (*record) return true;
    } else if (const auto* idle = std::get_if<WalFeed::Keepalive>(&event)) {
      committed = std::max(committed, idle->commit_lsn);
      if (idle->commit_lsn <= lsn) return idle->commit_lsn == lsn;
    }
    if (RecordEndClock::now() >= deadline) return fail(ErrorCode::kTimeout, to_string(safekeeper) + " did not send enough WAL before the timeout");
  }
}

}  // namespace

Status check_record_end(const std::vector<HostPort>& safekeepers, const TenantTimelineId& timeline, int pg_version, Lsn lsn) {
  const uint32_t in_page = pg::wal_page_offset(lsn);
  if (lsn.bytes() % 8 != 0 || (in_page > 0 && in_page <= pg::wal_page_header_size(lsn))) return fail(no_record_ends_at(lsn));
  const auto deadline = RecordEndClock::now() + kRecordEndPatience;
  Lsn committed;
  std::string trouble = "no safekeeper is known";
  do {
    for (const HostPort& safekeeper : safekeepers) {
      const auto ends = ask_for_record_end(safekeeper, timeline, pg_version, lsn, deadline, committed);
      if (ends && *ends) return {};
      if (ends) continue;
      if (ends.error().code == ErrorCode::kInvalid) return fail(Error(ends.error()));
      trouble = ends.error().message;
    }
    // A slightly lagging safekeeper soon learns the commit position from its peers.
    if (!safekeepers.empty()) std::this_thread::sleep_for(std::chrono::milliseconds(100));
  } while (!safekeepers.empty() && RecordEndClock::now() < deadline);
  if (committed.is_valid())
    return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of timeline {}, whose committed WAL "
                                                     "ends at {}", lsn,
                                                     timeline.timeline, committed));
  return fail(ErrorCode::kUnavailable, fmt::format("no safekeeper could confirm that a WAL record of timeline {} "
                                                   "ends at {} ({})", timeline.timeline, lsn, trouble),
              "Try again, or name safekeepers that have the timeline's WAL.");
}

}  // namespace helium::pageserver
