#include "safekeeper/environment.h"

#include "common/walclient/pg_socket.h"
#include "common/walclient/wal_feed.h"

namespace helium::safekeeper {
namespace {

constexpr Timeout kPeerStallTimeout = std::chrono::seconds(10);
constexpr Timeout kPeerConnectTimeout = std::chrono::seconds(3);

}  // namespace

Result<TermHistory> Environment::read_history_over_network(const HostPort& peer, const TenantTimelineId& id, Lsn at) {
  // The first message of a feed is the term history.
  HELIUM_ASSIGN(const auto feed, walclient::WalFeed::connect(peer, id, at, kPeerConnectTimeout));
  HELIUM_ASSIGN(const auto event, feed->next(kPeerConnectTimeout));
  if (const auto* history = std::get_if<walclient::WalFeed::History>(&event)) return history->entries;
  return fail(ErrorCode::kCorrupt, "the peer's WAL feed does not begin with a term history");
}

Status Environment::read_wal_over_network(const PeerWalRequest& request, const WalConsumer& consume) {
  return walclient::read_wal(request.peer, request.id, request.term, request.start, request.end, kPeerStallTimeout,
                             consume);
}

}  // namespace helium::safekeeper
