#include "common/object_store/s3/s3_client.h"

#include <fmt/format.h>

#include "common/base/ids.h"
#include "common/base/threads/blocking_check.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/object_store/s3/s3_responses.h"
#include "common/object_store/s3/s3_signature.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::s3 {
namespace {

constexpr uint64_t kLargeBodyBytes = 1 << 20;

std::unexpected<Error> canceled() {
  return fail(ErrorCode::kCanceled, "canceled because the process is shutting down");
}

// Returns the tenant whose object or prefix the request names, or TenantId() if there is none.
TenantId tenant_of_request(const Request& request) {
  const std::string target = request.path + "?" + request.query;
  for (const std::string_view dir : {"tenants/", "wal/", "tenants%2F", "wal%2F"}) {
    const size_t at = target.rfind(dir);
    if (at == std::string::npos) continue;
    if (const auto tenant = parse_tenant_id(target.substr(at + dir.size(), 32))) return *tenant;
  }
  return {};
}

bool is_retryable(const Response& response) {
  if (response.status >= 500) return response.status != 501 && response.status != 507;
  const std::string code = parse_error_response(as_text(response.body)).code;
  return response.status == 408 || response.status == 429 || code == "RequestTimeout" || code == "IncompleteBody" ||
         code == "BadDigest" || code == "XAmzContentSHA256Mismatch" || code == "ConditionalRequestConflict" ||
         code == "OperationAborted";
}

}  // namespace

Result<Response> Client::send(Request request, const Accept& accept, std::optional<Duration> deadline) {
  check_may_block("sent a request to S3");
  request.headers["host"] = bucket_.host;
  if (!request.headers.contains("x-amz-content-sha256")) {
    HELIUM_ASSIGN(const Digests digests, digest(request.body));
    request.headers["x-amz-content-sha256"] = digests.sha256;
  }
  bool has_replaced_keys = false;
  const auto try_once = [&](Clock::time_point end) -> Result<Response> {
    HELIUM_ASSIGN(Response response, attempt_with_keys(request, end, has_replaced_keys));
    if (!response.ok() && is_retryable(response)) {
      const Error error = error_of(response);
      return fail(ErrorCode::kUnavailable, error.message, error.hint);
    }
    if (response.ok() && accept) HELIUM_TRY(accept(response));
    return response;
  };
  const Clock::time_point end = Clock::now() + deadline.value_or(limits_.deadline);
  // The maximum pause of 24 hours is never reached, because the request's deadline ends the retries first.
  const Backoff<Duration> backoff(limits_.first_pause, std::chrono::hours(24));
  Duration pause = backoff.first;
  for (int attempts = 1;; ++attempts, pause = backoff.next(pause)) {
    Result<Response> response = try_once(end);
    if (response || response.error().code != ErrorCode::kUnavailable) return response;
    const Clock::time_point next = Clock::now() + pause - pause * random_id_bytes()[0] / 512;
    if (attempts >= limits_.attempts || next >= end) return response;
    MutexLock lock(mutex_);
    if (changed_.wait_until(lock, next, [&] { return canceled_.load(); })) return canceled();
  }
}

Result<Response> Client::send_checked(Request request, const Accept& accept, std::optional<Duration> deadline) {
  HELIUM_ASSIGN(Response response, send(std::move(request), accept, deadline));
  if (!response.ok()) return fail(error_of(response));
  return response;
}

Result<Response> Client::attempt_with_keys(const Request& request, Clock::time_point deadline,
                                           bool& has_replaced_keys) {
  const auto credentials = load_credentials(access_.keys_file);
  if (!credentials) return fail(ErrorCode::kIo, credentials.error().message, credentials.error().hint);
  if (const Keys* fixed = std::get_if<Keys>(&*credentials)) return attempt(request, *fixed, deadline);
  HELIUM_ASSIGN(const Keys keys, temporary_keys_.get(std::get<Role>(*credentials), deadline));
  HELIUM_ASSIGN(Response response, attempt(request, keys, deadline));
  // The response to a HEAD request has no error code, so only the status can show that the keys were revoked.
  const bool is_refused = (response.status == 400 || response.status == 403) && !is_retryable(response);
  if (is_refused && !std::exchange(has_replaced_keys, true) && temporary_keys_.report_refusal(keys))
    return fail(ErrorCode::kUnavailable, error_of(response).message);
  return response;
}

Result<Response> Client::attempt(Request request, const Keys& keys, Clock::time_point deadline) {
  const bool is_large = request.body.size >= kLargeBodyBytes;
  const auto account = TenantAccount::of(tenant_of_request(request));
  const auto should_give_up = [&] { return canceled_ || Clock::now() >= deadline; };
  const FairSemaphore::Slot large_slot = is_large ? large_slots_.acquire(account->tenant(), should_give_up) : nullptr;
  const FairSemaphore::Slot slot =
      !is_large || large_slot ? slots_.acquire(account->tenant(), should_give_up) : nullptr;
  if (canceled_) return canceled();
  if (!slot) return fail(ErrorCode::kUnavailable, "timed out waiting for a free connection to the S3 server");
  HELIUM_ASSIGN(std::unique_ptr<HttpConnection> connection, acquire_connection());
  sign(request, keys, bucket_.region, std::time(nullptr));
  uint64_t seen_bytes = 0;
  Clock::time_point last_progress_at = Clock::now();
  Result<Response> response = connection->exchange(request, [&](uint64_t transferred_bytes) -> Status {
    if (canceled_) return canceled();
    const Clock::time_point now = Clock::now();
    if (std::exchange(seen_bytes, transferred_bytes) != transferred_bytes) last_progress_at = now;
    if (now - last_progress_at < limits_.stall_timeout &&
        now < deadline + std::chrono::seconds(transferred_bytes / limits_.slowest_bytes_per_s))
      return {};
    return fail(ErrorCode::kUnavailable, "timed out waiting for the S3 server");
  });
  release_connection(std::move(connection));
  account->add(Resource::kStoreRequests, 1);
  account->add(Resource::kStoreBytes, request.body.size + (response ? response->body.size() : 0));
  return response;
}

Result<std::unique_ptr<HttpConnection>> Client::acquire_connection() {
  const MutexLock lock(mutex_);
  if (idle_.empty()) return HttpConnection::create(bucket_.endpoint, access_.ca_file);
  std::unique_ptr<HttpConnection> connection = std::move(idle_.back().connection);
  idle_.pop_back();
  return connection;
}

void Client::release_connection(std::unique_ptr<HttpConnection> connection) {
  std::vector<IdleConnection> expired;  // They are closed after the mutex is released.
  const MutexLock lock(mutex_);
  const Clock::time_point now = Clock::now();
  for (; !idle_.empty() && now - idle_.front().since >= limits_.idle_timeout; idle_.pop_front())
    expired.push_back(std::move(idle_.front()));
  idle_.push_back({std::move(connection), now});
}

void Client::cancel() {
  const MutexLock lock(mutex_);
  canceled_ = true;
  changed_.notify_all();
}

Error Client::error_of(const Response& response) const {
  const ErrorResponse parsed = parse_error_response(as_text(response.body));
  const std::string& code = parsed.code;
  const auto make_error = [&](ErrorCode error_code, std::string_view text, std::string hint = {}) {
    return Error{.code = error_code,
                 .message = fmt::format("{} (HTTP {}{}{})", text, response.status, code.empty() ? "" : " ", code),
                 .hint = std::move(hint)};
  };
  using enum ErrorCode;
  if (code == "NoSuchKey") return make_error(kNotFound, "the object does not exist");
  if (response.status == 416) return make_error(kTruncated, "the range extends past the end of the object");
  if (response.status == 507 || code == "QuotaExceeded") return make_error(kNoSpace, "the object store is full");
  if (code == "NoSuchBucket")
    return make_error(kUnavailable, fmt::format("bucket '{}' does not exist", bucket_.name),
                      "Create the bucket, or check its name.");
  if (code == "InvalidAccessKeyId")
    return make_error(kIo, "the S3 server does not know the access key", "Check AWS_ACCESS_KEY_ID.");
  if (code == "SignatureDoesNotMatch")
    return make_error(kIo, "the secret key does not match the access key", "Check AWS_SECRET_ACCESS_KEY.");
  if (code == "ExpiredToken" || code == "InvalidToken")
    return make_error(kIo, "the session token is invalid or has expired", "Check AWS_SESSION_TOKEN.");
  if (code == "RequestTimeTooSkewed")
    return make_error(kIo, "this machine's clock differs too much from the S3 server's", "Synchronize the clock.");
  if (code == "AccessDenied")
    return make_error(kIo, "the S3 server denied access",
                      "The keys must be allowed to list the bucket, and to get, put and delete objects.");
  if (!parsed.region.empty() && parsed.region != bucket_.region) {
    return make_error(kIo, "the bucket is in another region", fmt::format("Use --s3-region {}.", parsed.region));
  }
  if (response.status / 100 == 3)
    return make_error(kIo, "the S3 server redirected the request", "Check --s3-endpoint and --s3-region.");
  if (response.status >= 500 && response.status != 501)
    return make_error(kUnavailable, "the S3 server reported an error");
  if (code.empty()) return make_error(kIo, "invalid S3 response", "Check --s3-endpoint.");
  return make_error(kIo, "the S3 server refused the request");
}

}  // namespace helium::s3
