// Environment bundles a timeline's external dependencies: disk, clock, object store and peers. Production uses the
// operating system and the network. The simulation (src/safekeeper/sim) uses a disk that loses unsynced data, a clock
// that jumps, and a lossy network.

#pragma once

#include <functional>
#include <memory>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/disk.h"
#include "common/io/net.h"
#include "common/io/time_source.h"
#include "common/object_store/object_store.h"
#include "common/wire/term_history.h"
#include "common/wire/term_limits.h"

namespace helium::safekeeper {

struct Environment {
  std::shared_ptr<Disk> disk = real_disk();
  const TimeSource* time = &real_time();  // Must outlive the timeline.
  std::shared_ptr<ObjectStore> store;     // If null, WAL stays on the local disk.

  // read_peer_wal fetches WAL [start, end) of `term` from a peer with READ_WAL and passes it to `consume` in order, in
  // chunks. It blocks, and stops when `consume` returns an error.
  struct PeerWalRequest {
    HostPort peer;
    TenantTimelineId id;
    uint64_t term = 0;
    Lsn start, end;
  };
  using WalConsumer = std::function<Status(Lsn start, ByteView bytes)>;
  std::function<Status(const PeerWalRequest& request, const WalConsumer& consume)> read_peer_wal =
      read_wal_over_network;

  // Fetches the committed part of a peer's term history. May block for seconds.
  std::function<Result<TermHistory>(const HostPort& peer, const TenantTimelineId& id, Lsn at)> read_peer_history =
      read_history_over_network;

  // The maximum amount by which one message may raise the safekeeper's promised term. With authentication, each
  // compute's token already limits its terms, so the safekeeper then sets this to wire::kTermMax (no limit).
  uint64_t term_step = wire::kTermStep;

  // The number of entries that pruning leaves before the last one of a term history. A member that was put back in time
  // can catch up only if the others still know its last term.
  size_t spare_history_entries = 0;

  static Result<TermHistory> read_history_over_network(const HostPort& peer, const TenantTimelineId& id, Lsn at);
  static Status read_wal_over_network(const PeerWalRequest& request, const WalConsumer& consume);
};

}  // namespace helium::safekeeper
