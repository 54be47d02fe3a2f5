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

Error not_a_record_end_error(Lsn lsn) {
  return {.code = ErrorCode::kInvalid,
          .message = fmt::format("no WAL record ends at exactly {}", lsn),
          .hint = "Use the end LSN of a record, or omit 'exact' to round the LSN down."};
}

// Queries one safekeeper. Returns true if a WAL record ends at `lsn`, and an error if `lsn` is inside a record. Returns
// false if the safekeeper's committed WAL ends before `lsn`, and then raises `committed` to the end of that WAL.
Result<bool> query_record_end(const HostPort& safekeeper, const TenantTimelineId& timeline, int pg_version, Lsn lsn,
                              RecordEndClock::time_point deadline, Lsn& committed) {
  const auto remaining_time = [&] {
    return std::max(std::chrono::ceil<Timeout>(deadline - RecordEndClock::now()), Timeout(1));
  };
  HELIUM_ASSIGN(
      const std::unique_ptr<WalFeed> feed,
      WalFeed::connect(safekeeper, timeline, lsn, std::min<Timeout>(remaining_time(), std::chrono::seconds(2))));
  pg::WalStreamDecoder decoder(lsn, pg_version, pg::LongRecords::kHeaderOnly);
  while (true) {
    HELIUM_ASSIGN(const auto event, feed->next(remaining_time()));
    if (const auto* wal = std::get_if<WalFeed::Wal>(&event)) {
      decoder.feed(wal->bytes);
      const auto record = decoder.next();
      if (!record) return fail(not_a_record_end_error(lsn));
      if (*record) return true;
    } else if (const auto* keepalive = std::get_if<WalFeed::Keepalive>(&event)) {
      committed = std::max(committed, keepalive->commit_lsn);
      if (keepalive->commit_lsn <= lsn) return keepalive->commit_lsn == lsn;
    }
    if (RecordEndClock::now() >= deadline)
      return fail(ErrorCode::kTimeout, to_string(safekeeper) + " did not send enough WAL before the timeout");
  }
}

}  // namespace

Status check_record_end(const std::vector<HostPort>& safekeepers, const TenantTimelineId& timeline, int pg_version,
                        Lsn lsn) {
  const uint32_t page_offset = pg::wal_page_offset(lsn);
  if (lsn.bytes() % 8 != 0 || (page_offset > 0 && page_offset <= pg::wal_page_header_size(lsn)))
    return fail(not_a_record_end_error(lsn));
  const auto deadline = RecordEndClock::now() + kRecordEndTimeout;
  Lsn committed;
  std::string error = "no safekeeper is known";
  do {
    for (const HostPort& safekeeper : safekeepers) {
      const auto is_record_end = query_record_end(safekeeper, timeline, pg_version, lsn, deadline, committed);
      if (is_record_end && *is_record_end) return {};
      if (is_record_end) continue;
      if (is_record_end.error().code == ErrorCode::kInvalid) return fail(Error(is_record_end.error()));
      error = is_record_end.error().message;
    }
    // A slightly lagging safekeeper soon learns the commit position from its peers.
    if (!safekeepers.empty()) std::this_thread::sleep_for(std::chrono::milliseconds(100));
  } while (!safekeepers.empty() && RecordEndClock::now() < deadline);
  if (committed.is_valid())
    return fail(ErrorCode::kLsnInFuture, fmt::format("LSN {} is beyond the end of timeline {}, whose committed WAL "
                                                     "ends at {}",
                                                     lsn, timeline.timeline, committed));
  return fail(ErrorCode::kUnavailable,
              fmt::format("no safekeeper could confirm that a WAL record of timeline {} "
                          "ends at {} ({})",
                          timeline.timeline, lsn, error),
              "Try again, or name safekeepers that have the timeline's WAL.");
}

}  // namespace helium::pageserver
