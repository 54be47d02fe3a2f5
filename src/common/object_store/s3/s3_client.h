// s3::Client executes single S3 requests. It signs a request, takes a connection from its pool, enforces timeouts, and
// retries.
//
// It retries, after a backoff, in these cases:
// - No complete response arrived.
// - The status is 408, 429, or 5xx other than 501 and 507.
// - The request body was corrupted in transit.
// - The request conflicted with another put.
// - The caller's `accept` function rejected the response with kUnavailable.
// - The server refused temporary keys, and there may be newer ones. This happens once for each request.
//
// The credentials are reloaded for every attempt, so they can be changed while the process runs. The class is thread
// safe and has no threads of its own.

#pragma once

#include <atomic>
#include <chrono>
#include <deque>
#include <optional>

#include "common/base/threads/mutex.h"
#include "common/object_store/s3/http_connection.h"
#include "common/object_store/s3/s3_config.h"
#include "common/object_store/s3/temporary_keys.h"
#include "common/base/accounts/fair_semaphore.h"

namespace helium::s3 {

using Duration = std::chrono::milliseconds;

struct Limits {
  // The size of the connection pool. Further requests wait until their deadline. Requests with large bodies use at most
  // half of the connections. The objects of one tenant get at most three quarters of either number.
  size_t connections = 64;
  Duration idle_timeout{60'000};  // A connection that was unused for this long is closed when the next request ends.
  int attempts = 6;
  // The first backoff. It doubles with each retry, and jitter shortens each wait by up to half.
  Duration first_pause{50};
  Duration stall_timeout{10'000};  // An attempt is aborted if no byte is transferred for this long.
  // The time limit for a request, including all attempts. It is extended by one second for every slowest_bytes_per_s
  // bytes that the current attempt has transferred.
  Duration deadline{30'000};
  uint64_t slowest_bytes_per_s = 128 << 10;
  uint64_t multipart_from_bytes = 64 << 20;
  uint64_t part_bytes = 16 << 20;  // The size of each part of a multipart upload. S3 requires at least 5 MiB.
  size_t keys_per_request = 1000;  // The batch size for listing and removing, at most 1000.
  Duration refresh_pause{1000};    // The shortest time between two refreshes of temporary keys.
};

class Client {
 public:
  Client(Bucket bucket, S3Access access, Limits limits)
      : bucket_(std::move(bucket)), access_(std::move(access)), limits_(limits) {}

  // Validates each 2xx response. Returning kUnavailable causes a retry, and any other error fails the request.
  using Accept = std::function<Status(const Response&)>;
  // Sends a request and returns the final response, which may have an error status. Returns kUnavailable if the
  // attempts or the time run out. Can also return kCanceled, kIo, or an error from the body's reader or from `accept`.
  Result<Response> send(Request request, const Accept& accept = nullptr, std::optional<Duration> deadline = {});
  // Like send(), but converts an error status into an error with error_of().
  Result<Response> send_checked(Request request, const Accept& accept = nullptr, std::optional<Duration> deadline = {});
  // Converts an error response into kNotFound, kTruncated, kNoSpace, kIo or kUnavailable. The result is kNotFound only
  // if the server reports that the object itself is missing.
  Error error_of(const Response& response) const;
  void cancel();

  const Bucket& bucket() const { return bucket_; }
  const Limits& limits() const { return limits_; }

 private:
  using Clock = std::chrono::steady_clock;
  struct IdleConnection {
    std::unique_ptr<HttpConnection> connection;
    Clock::time_point since;
  };

  Result<Response> attempt_with_keys(const Request& request, Clock::time_point deadline, bool& has_replaced_keys);
  Result<Response> attempt(Request request, const Keys& keys, Clock::time_point deadline);
  Result<std::unique_ptr<HttpConnection>> acquire_connection();
  void release_connection(std::unique_ptr<HttpConnection> connection);

  const Bucket bucket_;
  const S3Access access_;
  const Limits limits_;
  std::atomic<bool> canceled_ = false;
  TemporaryKeys temporary_keys_{bucket_, access_.ca_file, limits_.refresh_pause, canceled_};
  Mutex mutex_;
  CondVar changed_;
  std::deque<IdleConnection> idle_ GUARDED_BY(mutex_);  // The most recently used one is last.
  FairSemaphore slots_{limits_.connections, limits_.connections - limits_.connections / 4};
  FairSemaphore large_slots_{(limits_.connections + 1) / 2, (limits_.connections + 1) / 2 - limits_.connections / 8};
};

}  // namespace helium::s3
