#include "pageserver/wal/stored_wal.h"

#include <algorithm>

#include "pageserver/format.h"
#include "common/pg/wal/wal_stream.h"
#include "common/walclient/wal_feed.h"

namespace helium::pageserver {
namespace {

using walclient::WalFeed;

constexpr std::chrono::seconds kStoredWalConnectTimeout{3};
// The timeout is long because the safekeeper may first have to download the WAL from the object store.
constexpr std::chrono::seconds kStoredWalReceiveTimeout{30};
constexpr std::chrono::milliseconds kStoredWalPollInterval{500};

Status read_all_wal(const HostPort& safekeeper, const Timeline& timeline, Lsn end, const std::atomic<bool>& canceled) {
  HELIUM_ASSIGN(const std::unique_ptr<WalFeed> feed,
                WalFeed::connect(safekeeper, timeline.id(), timeline.start_lsn(), kStoredWalConnectTimeout));
  pg::WalStreamDecoder decoder(timeline.start_lsn(), timeline.pg_version(), pg::LongRecords::kHeaderOnly);
  TermHistory history;
  auto last_wal = Clock::now();
  auto last_feedback = last_wal;
  while (decoder.record_end_lsn() < end) {
    if (canceled || timeline.is_closed()) return fail(ErrorCode::kCanceled, "the check of the stored WAL was canceled");
    auto event = feed->next(kStoredWalPollInterval);
    const auto now = Clock::now();
    if (!event && event.error().code != ErrorCode::kTimeout) return fail(std::move(event).error());
    if (event) {
      if (auto* announced = std::get_if<WalFeed::History>(&*event)) {
        history = std::move(announced->entries);
      } else if (const auto* keepalive = std::get_if<WalFeed::Keepalive>(&*event)) {
        if (keepalive->commit_lsn < end)
          return fail(ErrorCode::kLsnTooOld, fmt::format("its committed WAL ends at {}", keepalive->commit_lsn));
      } else if (const auto* wal = std::get_if<WalFeed::Wal>(&*event)) {
        HELIUM_TRY(timeline.check_history(history, std::min(wal->start + wal->bytes.size(), end)));
        decoder.feed(wal->bytes);
        while (decoder.record_end_lsn() < end) {
          HELIUM_ASSIGN(const auto record, decoder.next());
          if (!record) break;
        }
        last_wal = now;
      }
    }
    if (now - last_wal > kStoredWalReceiveTimeout)
      return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for WAL after {}", decoder.record_end_lsn()));
    if (now - last_feedback > kStoredWalPollInterval) {
      last_feedback = now;
      const Lsn at = decoder.record_end_lsn();
      HELIUM_TRY(feed->feedback(at, std::min(at, timeline.store()->remote().remote_consistent_lsn())));
    }
  }
  if (decoder.record_end_lsn() == end) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("no record of its WAL ends at {}", end));
}

bool is_connection_error(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kTimeout || code == ErrorCode::kClosed;
}

}  // namespace

Status check_stored_wal(const std::vector<HostPort>& safekeepers, const Timeline& timeline,
                        const std::atomic<bool>& canceled) {
  const Lsn end = timeline.last_record_lsn();
  std::string failures;
  bool any_responded = false;
  for (const HostPort& safekeeper : safekeepers) {
    const auto read = read_all_wal(safekeeper, timeline, end, canceled);
    if (read) return {};
    if (read.error().code == ErrorCode::kCanceled) return fail(Error(read.error()));
    any_responded |= !is_connection_error(read.error().code);
    failures += fmt::format("{}{}: {}", failures.empty() ? "" : "; ", to_string(safekeeper), read.error().full_text());
  }
  return fail(any_responded ? ErrorCode::kLsnTooOld : ErrorCode::kUnavailable,
              fmt::format("no safekeeper could provide all WAL of timeline {} from {} to {}, from which its pages "
                          "were built ({})",
                          timeline.id().timeline, timeline.start_lsn(), end,
                          failures.empty() ? "no safekeeper is known" : failures),
              "Nothing was changed.");
}

}  // namespace helium::pageserver
