#include "common/object_store/s3/s3_client.h"

#include <fmt/format.h>

#include "common/base/ids.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/object_store/s3/s3_answers.h"
#include "common/object_store/s3/s3_signature.h"

namespace helium::s3 {
namespace {

constexpr uint64_t kLargeBodyBytes = 1 << 20;

std::unexpected<Error> canceled() { return fail(ErrorCode::kCanceled, "canceled because the process is shutting down"); }

bool may_pass(const Answer& refused) {
  if (refused.status >= 500) return refused.status != 501 && refused.status != 507;
  const std::string code = parse_refusal(as_text(refused.body)).code;
  return refused.status == 408 || refused.status == 429 || code == "RequestTimeout" || code == "IncompleteBody" ||
         code == "BadDigest" || code == "XAmzContentSHA256Mismatch" || code == "ConditionalRequestConflict" ||
         code == "OperationAborted";
}

}  // namespace

Result<Answer> Client::send(Request request, const Accept& accept, std::optional<Duration> deadline) {
  const Result<Keys> keys = load_keys(access_.keys_file);
  if (!keys) return fail(ErrorCode::kIo, keys.error().message, keys.error().hint);
  request.headers["host"] = bucket_.host;
  if (!request.headers.contains("x-amz-content-sha256")) {
    HELIUM_ASSIGN(const Digests digests, digest(request.body));
    request.headers["x-amz-content-sha256"] = digests.sha256;
  }
  const auto try_once = [&](Clock::time_point end) -> Result<Answer> {
    HELIUM_ASSIGN(Answer answer, attempt(request, *keys, end));
    if (!answer.ok() && may_pass(answer)) {
      const Error error = error_of(answer);
      return fail(ErrorCode::kUnavailable, error.message, error.hint);
    }
    if (answer.ok() && accept) HELIUM_TRY(accept(answer));
    return answer;
  };
  const Clock::time_point end = Clock::now() + deadline.value_or(limits_.deadline);
  const Backoff<Duration> backoff(limits_.first_pause, std::chrono::hours(24));  // The deadline is the real limit.
  Duration pause = backoff.first;
  for (int attempts = 1;; ++attempts, pause = backoff.next(pause)) {
    Result<Answer> answer = try_once(end);
    if (answer || answer.error().code != ErrorCode::kUnavailable) return answer;
    const Clock::time_point next = Clock::now() + pause - pause * random_id_bytes()[0] / 512;
    if (attempts >= limits_.attempts || next >= end) return answer;
    MutexLock lock(mutex_);
    if (changed_.wait_until(lock, next, [&] { return canceled_.load(); })) return canceled();
  }
}

Result<Answer> Client::demand(Request request, const Accept& accept, std::optional<Duration> deadline) {
  HELIUM_ASSIGN(Answer answer, send(std::move(request), accept, deadline));
  if (!answer.ok()) return fail(error_of(answer));
  return answer;
}

Result<Answer> Client::attempt(Request request, const Keys& keys, Clock::time_point deadline) {
  const bool is_large = request.body.size >= kLargeBodyBytes;
  HELIUM_ASSIGN(std::unique_ptr<HttpConnection> connection, borrow(is_large, deadline));
  sign(request, keys, bucket_.region, std::time(nullptr));
  uint64_t seen_bytes = 0;
  Clock::time_point moved_at = Clock::now();
  Result<Answer> answer = connection->exchange(request, [&](uint64_t moved_bytes) -> Status {
    if (canceled_) return canceled();
    const Clock::time_point now = Clock::now();
    if (std::exchange(seen_bytes, moved_bytes) != moved_bytes) moved_at = now;
    if (now - moved_at < limits_.stall && now < deadline + std::chrono::seconds(moved_bytes / limits_.slowest_bytes_per_s)) return {};
    return fail(ErrorCode::kUnavailable, "timed out waiting for the S3 server");
  });
  give_back(std::move(connection), is_large);
  return answer;
}

Result<std::unique_ptr<HttpConnection>> Client::borrow(bool is_large, Clock::time_point deadline) {
  MutexLock lock(mutex_);
  const bool is_free = changed_.wait_until(lock, deadline, [&]() REQUIRES(mutex_) {
    return canceled_ || (busy_ < limits_.connections && (!is_large || 2 * busy_large_ < limits_.connections));
  });
  if (canceled_) return canceled();
  if (!is_free) return fail(ErrorCode::kUnavailable, "timed out waiting for a free connection to the S3 server");
  std::unique_ptr<HttpConnection> connection;
  if (idle_.empty()) {
    HELIUM_ASSIGN(connection, HttpConnection::create(bucket_.endpoint, access_.ca_file));
  } else {
    connection = std::move(idle_.back());
    idle_.pop_back();
  }
  ++busy_;
  busy_large_ += is_large;
  return connection;
}

void Client::give_back(std::unique_ptr<HttpConnection> connection, bool is_large) {
  const MutexLock lock(mutex_);
  idle_.push_back(std::move(connection));
  --busy_;
  busy_large_ -= is_large;
  changed_.notify_all();
}

void Client::cancel() {
  const MutexLock lock(mutex_);
  canceled_ = true;
  changed_.notify_all();
}

Error Client::error_of(const Answer& refused) const {
  const Refusal refusal = parse_refusal(as_text(refused.body));
  const std::string& code = refusal.code;
  const auto says = [&](ErrorCode ours, std::string_view text, std::string hint = {}) {
    return Error{.code = ours,
                 .message = fmt::format("{} (HTTP {}{}{})", text, refused.status, code.empty() ? "" : " ", code),
                 .hint = std::move(hint)};
  };
  using enum ErrorCode;
  if (code == "NoSuchKey") return says(kNotFound, "the object does not exist");
  if (refused.status == 416) return says(kTruncated, "the range extends past the end of the object");
  if (refused.status == 507 || code == "QuotaExceeded") return says(kNoSpace, "the object store is full");
  if (code == "NoSuchBucket") return says(kUnavailable, fmt::format("bucket '{}' does not exist", bucket_.name), "Create the bucket, or check its name.");
  if (code == "InvalidAccessKeyId") return says(kIo, "the S3 server does not know the access key", "Check AWS_ACCESS_KEY_ID.");
  if (code == "SignatureDoesNotMatch") return says(kIo, "the secret key does not match the access key", "Check AWS_SECRET_ACCESS_KEY.");
  if (code == "ExpiredToken" || code == "InvalidToken") return says(kIo, "the session token is invalid or has expired", "Check AWS_SESSION_TOKEN.");
  if (code == "RequestTimeTooSkewed") return says(kIo, "this machine's clock differs too much from the S3 server's", "Synchronize the clock.");
  if (code == "AccessDenied") return says(kIo, "the S3 server denied access", "The keys must be allowed to list the bucket, and to get, put and delete objects.");
  if (!refusal.region.empty() && refusal.region != bucket_.region) {
    return says(kIo, "the bucket is in another region", fmt::format("Use --s3-region {}.", refusal.region));
  }
  if (refused.status / 100 == 3) return says(kIo, "the S3 server redirected the request", "Check --s3-endpoint and --s3-region.");
  if (refused.status >= 500 && refused.status != 501) return says(kUnavailable, "the S3 server reported an error");
  if (code.empty()) return says(kIo, "invalid S3 response", "Check --s3-endpoint.");
  return says(kIo, "the S3 server refused the request");
}

}  // namespace helium::s3
