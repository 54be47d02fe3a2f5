// BrokerClient publishes a safekeeper's progress to the storage broker, and subscribes to the progress of safekeepers.
//
// Delivery is best effort. The next publish makes up for a lost value, and correctness never depends on delivery. Only
// the newest value per (timeline, safekeeper) is kept, and it replaces any older unsent value, so memory is bounded by
// the number of those pairs.
//
// The client connects in its own threads and reconnects indefinitely, with a backoff from 50 ms to 1 s. publish() and
// subscribe() never block on the network and never fail. Changes of the connection state are logged. The class is
// thread safe.
//
// On a node, the file `brokers` in the cluster directory lists the brokers of all control nodes, and replaces the
// address that the client was created with. The client uses all of them, so a subscriber gets each value several times.
//
// See docs/protocols/broker.md for the protocol. This header must not include gRPC.

#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/io/net.h"

namespace helium::broker {

// One safekeeper's progress on one timeline.
struct TimelineProgress {
  TenantTimelineId id;
  uint64_t safekeeper_id = 0;
  std::string wal_address;   // "host:port" of the safekeeper's PostgreSQL protocol port.
  std::string http_address;  // "host:port" of its HTTP port.
  uint32_t generation = 0;   // The version number of the timeline's safekeeper membership.
  uint64_t term = 0;         // The highest term that the safekeeper has voted for.
  uint64_t log_term = 0;     // The term of the WAL at flush_lsn. commit_lsn was computed in this term.
  Lsn flush_lsn;
  Lsn commit_lsn;
  Lsn timeline_start_lsn;
  Lsn backup_lsn;  // WAL up to here is in the object store. Zero means none or unknown.
  // The LSN up to which a pageserver has durably stored the timeline's data, as far as this safekeeper knows.
  Lsn remote_consistent_lsn;
  bool filling = false;  // True for a new member that does not count toward the quorum yet.
  Lsn uploaded_lsn{};    // Like backup_lsn, but including the chunks of the unfinished segment.
  friend bool operator==(const TimelineProgress&, const TimelineProgress&) = default;
};

class BrokerClient {
 public:
  using OnProgress = std::function<void(const TimelineProgress&)>;
  // A thread of the client calls `on_progress` for its subscriptions. The callback must return quickly, and must not
  // stop this client. It never runs concurrently with itself.
  explicit BrokerClient(HostPort broker, OnProgress on_progress = {});
  // Stops all threads within a second and drops unsent values. No callback runs after the destructor returns.
  ~BrokerClient();
  BrokerClient(const BrokerClient&) = delete;
  BrokerClient& operator=(const BrokerClient&) = delete;

  // Queues `progress` for sending, replacing any unsent value for the same timeline and safekeeper.
  void publish(const TimelineProgress& progress);
  // Drops the published value, so that it is not sent again after a reconnect. The brokers keep their copies.
  void forget(const TenantTimelineId& id, uint64_t safekeeper_id);

  // Subscribes to a timeline, or to all of a tenant if `id` has no timeline. The callback first gets the last known
  // value of every safekeeper (and again after each reconnect), and then each update. Repeating a call has no effect.
  void subscribe(const TenantTimelineId& id);
  // Ends the subscription with this id. Values that are on their way may still arrive.
  void unsubscribe(const TenantTimelineId& id);
  // Stops all threads, as the destructor does. Later calls have no effect.
  void stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::broker
