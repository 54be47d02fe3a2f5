// s3::Client: gets one request answered: signs it, finds it a connection, watches the time, and tries again.
//
// Tried again, after a pause: no whole answer; 408, 429 and 5xx but 501 and 507; a body that was damaged on its way; a
// conflict with another put; an answer that the caller does not accept. Keys are read for each request, so that they can be
// changed under a running process. Safe from any thread; it has none of its own.

#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <optional>

#include "store/http_connection.h"
#include "store/s3_config.h"

namespace helium::s3 {

using Duration = std::chrono::milliseconds;

struct Limits {
  size_t connections = 16;  // further requests wait, until their deadline; large bodies get half of them at most
  int attempts = 6;
  Duration first_pause{50};   // doubles; each is shortened at random by up to half
  Duration stall{10'000};     // an attempt ends when no byte has moved for so long
  Duration deadline{30'000};  // of a request with all its attempts, plus a second for so many bytes that one has moved:
  uint64_t slowest_bytes_per_s = 128 << 10;
  uint64_t multipart_from_bytes = 64 << 20;
  uint64_t part_bytes = 16 << 20;  // at least 5 MiB, says S3
  size_t keys_per_request = 1000;  // listed or removed; at most 1000
};

class Client {
 public:
  Client(Bucket bucket, S3Access access, Limits limits) : bucket_(std::move(bucket)), access_(std::move(access)), limits_(limits) {}

  // Is shown each answer of status 2xx. kUnavailable asks again; any other error ends the request.
  using Accept = std::function<Status(const Answer&)>;
  // The server's last word, which may be a refusal. Errors: kUnavailable at the end of attempts or time; kCanceled; kIo;
  // those of the body and of `accept`.
  Result<Answer> send(Request request, const Accept& accept = nullptr, std::optional<Duration> deadline = {});
  // The same, and a refusal is an error.
  Result<Answer> demand(Request request, const Accept& accept = nullptr, std::optional<Duration> deadline = {});
  // kNotFound only if the server says that of the object; kTruncated; kNoSpace; else kIo or kUnavailable.
  Error error_of(const Answer& refused) const;
  void cancel();

  const Bucket& bucket() const { return bucket_; }
  const Limits& limits() const { return limits_; }

 private:
  using Clock = std::chrono::steady_clock;
  Result<Answer> attempt(Request request, const Keys& keys, Clock::time_point deadline);
  Result<std::unique_ptr<HttpConnection>> borrow(bool is_large, Clock::time_point deadline);
  void give_back(std::unique_ptr<HttpConnection> connection, bool is_large);

  const Bucket bucket_;
  const S3Access access_;
  const Limits limits_;
  std::atomic<bool> canceled_ = false;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<std::unique_ptr<HttpConnection>> idle_;
  size_t busy_ = 0;
  size_t busy_large_ = 0;
};

}  // namespace helium::s3
