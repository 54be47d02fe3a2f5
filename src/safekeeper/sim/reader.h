// Reader simulates a pageserver. It follows one safekeeper at a time, switches between them, and checks histories and
// records. A crash loses what it has not made durable. Not thread safe.

#pragma once

#include <memory>
#include <optional>

#include "common/pg/wal/wal_stream.h"
#include "safekeeper/wal/feed_cursor.h"
#include "safekeeper/sim/network.h"

namespace helium::sim {

class Node;
class World;

class Reader {
 public:
  Reader(World& world, Address address);

  void poll();   // Reads available WAL from the current safekeeper or a new one.
  void crash();  // Restarts from the durable position.
  // Restarts from the durable state of `owner`, like a pageserver that loads another one's uploads.
  void copy_durable_state_from(const Reader& owner);
  Lsn position() const { return decoder_.record_end_lsn(); }
  Lsn durable() const { return durable_; }
  const TermHistory& durable_history() const { return durable_history_; }

 private:
  void connect();
  void disconnect() { cursor_.reset(); }
  bool consume(const safekeeper::FeedCursor::Item& item);

  World& world_;
  const Address address_;
  pg::WalStreamDecoder decoder_;
  TermHistory history_;  // The history announced with the WAL that was read.
  Lsn durable_;
  TermHistory durable_history_;
  Node* node_ = nullptr;
  uint64_t node_run_number_ = 0;                    // node_->run_number() when the connection was made.
  const safekeeper::Timeline* timeline_ = nullptr;  // The node's timeline object at connection time.
  std::unique_ptr<safekeeper::FeedCursor> cursor_;
  TermHistory announced_;      // The last history announced on this connection.
  bool history_fits_ = false;  // True if announced_ agrees with our history.
  Lsn last_commit_lsn_;        // The last commit_lsn received on this connection.
};

}  // namespace helium::sim
