// ShardConnection maintains one multiplexed connection to the pageserver of a shard, and reconnects indefinitely.
//
// Responses may arrive in any order. When the connection is lost, the client reconnects with a bounded backoff and
// resends every outstanding request. This is safe because all requests are reads. Retryable errors from the pageserver
// (kUnavailable, kTimeout, kCanceled) are retried here and never reach the caller. While the shard is moving, there
// are two pageservers to choose from. Both return the same data, because each read names its LSN.
//
// A pageserver can vanish without closing its connections. Each connection attempt therefore has its own thread, and
// the client does not wait for it once there is another address to try. While the shard is moving, the client also
// changes to the second pageserver if the first one stops responding.
//
// Ownership: the client keeps each callback until it calls it, exactly once. Call close() and join() before the
// destructor.
// Errors that callers see:
// - kFenced if a later term exists.
// - The error given to close().
// - kUnavailable only if the request must be routed again. See set_shard_count().
// - Before the first successful handshake, the error that it was refused with, such as kNotFound for an unknown
//   timeline.
// - Otherwise the pageserver's error (kRedo, kCorrupt, …).
// Threads: the client runs a reader and a sender thread. Any thread may send. Callbacks run on the reader thread, must
// not block, and may send.
// Protocol: common/wire/page_service.h.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/auth/channel.h"
#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/io/fd.h"
#include "common/io/net.h"
#include "common/wire/page_service.h"

namespace helium::agent {

// Describes a request that retries a failed one: how long to wait before sending it, the id of the first attempt, and
// why the last attempt failed.
struct PageRetry {
  std::chrono::milliseconds delay{0};
  uint64_t first_id = 0;
  std::string reason;
};

class ShardConnection {
 public:
  struct Options {
    std::vector<HostPort> pageservers;  // Not empty. The first one that accepts the handshake is used.
    wire::Hello hello;
    int pg_version = 15;
    // If this is false, requests keep waiting when the first handshake is refused, as they do for later handshakes.
    bool fails_if_refused = true;
    // Called on the reader thread with kFenced, or with kExists for a primary. It must call close().
    std::function<void(const Error&)> on_fatal_error;
  };
  // Receives the response to a request. Views in the message are valid only during the call.
  using Callback = std::function<void(Result<const wire::ServerMessage*>)>;

  struct Metrics {
    uint64_t requests = 0;
    uint64_t responses = 0;
    uint64_t connects = 0;  // Successful handshakes.
    uint64_t retries = 0;   // Requests resent after a retryable error.
    uint64_t in_flight = 0;
    Metrics& operator+=(const Metrics& other);
  };

  explicit ShardConnection(Options options);
  ShardConnection(const ShardConnection&) = delete;
  ShardConnection& operator=(const ShardConnection&) = delete;

  // Sends an encoded request. Its id must be unique, and ids should ascend. This is the right shard for the request as
  // long as the tenant has at most `shard_count` shards.
  void post(uint64_t id, Bytes frame, Callback done, const PageRetry& retry = {}, uint32_t shard_count = UINT32_MAX);
  // Fails the outstanding and later requests that were routed for fewer shards with kUnavailable.
  void set_shard_count(uint32_t count);

  // Replaces the pageserver addresses. If the current connection is not to one of them, the client reconnects and
  // resends the outstanding requests.
  void set_pageservers(std::vector<HostPort> pageservers);
  HostPort pageserver() const;  // Returns the connected pageserver, or the first one if there is no connection.

  // Requests the LSNs up to which the pageserver has received, flushed and uploaded the timeline's WAL. Does nothing if
  // the previous request is outstanding, or if there is no connection.
  void request_progress(wire::ProgressRequest request);
  // Returns the last progress response on the current connection. All fields are 0 if there is none or if it is older
  // than kProgressMaxAge.
  wire::ProgressReply progress() const;
  static constexpr std::chrono::seconds kProgressMaxAge{10};

  // The oldest outstanding request, and the reason that it has no response yet.
  struct OutstandingRequest {
    uint64_t id = 0;
    HostPort pageserver;
    std::string reason;
    uint32_t shard = 0;  // The shard's number. Only PageClient sets it.
  };
  std::optional<OutstandingRequest> oldest_outstanding() const;

  void close(const Error& error);  // Fails the outstanding and later requests with the error of the first call.
  void join();                     // Waits for the threads, after close().
  bool connected() const { return connected_.load(); }
  Metrics metrics() const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Pending {
    Bytes frame;
    Callback done;
    Clock::time_point retry_at{};  // The request is not sent before this time.
    std::chrono::milliseconds retry_delay{0};
    bool waits_for_retry = false;
    uint64_t first_id = 0;
    std::string reason;        // Why the request is being retried.
    uint32_t shard_count = 0;  // See post().
  };

  void send_or_queue(ByteView frame) REQUIRES(mutex_);

  void run_reader();
  struct Connection {
    std::shared_ptr<auth::Channel> socket;
    HostPort pageserver;
  };
  struct Attempt {
    HostPort pageserver;
    Clock::time_point started_at;
    std::thread thread = {};
    std::optional<Result<Connection>> result = {};  // Set by the thread, as its last action.
    bool is_abandoned = false;                      // If true, the result is discarded.
  };
  // Returns the attempt for this pageserver whose result nobody has taken yet, and starts one if there is none.
  Attempt& attempt_for(const HostPort& pageserver) REQUIRES(mutex_);
  Result<Connection> take_result(Attempt& attempt) REQUIRES(mutex_);
  void abandon_attempts() REQUIRES(mutex_);
  void leave_if_silent() REQUIRES(mutex_);
  Result<Connection> connect_any();
  Result<Connection> connect(const HostPort& pageserver);
  Status handshake(auth::Channel& socket);
  Status read_responses(auth::Channel& socket);
  void use_connection(const Connection& link);
  void disconnect_if_obsolete() REQUIRES(mutex_);
  void dispatch(const wire::ServerMessage& message);
  void retry_later(std::map<uint64_t, Pending>::iterator pending) REQUIRES(mutex_);
  bool is_fatal(const Error& error) const;
  void fail_all(const Error& error);
  bool wait_before_reconnect(std::chrono::milliseconds time);  // Returns false if the client is stopping.

  void run_sender();
  void queue_due_retries() REQUIRES(mutex_);

  const Options options_;
  std::atomic<bool> connected_{false};
  std::atomic<uint64_t> responses_{0};
  std::atomic<uint64_t> connects_{0};
  std::atomic<uint64_t> retries_{0};

  mutable Mutex mutex_;
  CondVar changed_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::optional<Error> final_error_ GUARDED_BY(mutex_);  // Set by close(). Later requests fail at once.
  uint32_t shard_count_ GUARDED_BY(mutex_) = 1;
  uint64_t requests_ GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, Pending> pending_ GUARDED_BY(mutex_);
  Bytes unsent_ GUARDED_BY(mutex_);              // Bytes queued for the current connection.
  bool sender_busy_ GUARDED_BY(mutex_) = false;  // The sender thread is writing to the socket, so no other thread may.
  std::shared_ptr<auth::Channel> socket_ GUARDED_BY(mutex_);
  std::vector<HostPort> pageservers_ GUARDED_BY(mutex_) = options_.pageservers;
  HostPort connected_to_ GUARDED_BY(mutex_);  // This field and the next three are valid while socket_ is set.
  bool may_request_progress_ GUARDED_BY(mutex_) = false;
  wire::ProgressReply progress_ GUARDED_BY(mutex_);
  Clock::time_point progress_at_ GUARDED_BY(mutex_);
  bool was_connected_ GUARDED_BY(mutex_) = false;
  std::string connect_error_ GUARDED_BY(mutex_);
  bool has_new_addresses_ GUARDED_BY(mutex_) = false;  // True if they have changed since connect_any() read them.
  std::list<Attempt> attempts_ GUARDED_BY(mutex_);
  // What leave_if_silent() saw at its previous check. `oldest_id` is 0 if no request was outstanding.
  struct SilenceCheck {
    Clock::time_point at;
    uint64_t oldest_id, responses;
  };
  SilenceCheck silence_check_ GUARDED_BY(mutex_) = {};

  std::thread reader_;
  std::thread sender_;
};

}  // namespace helium::agent
