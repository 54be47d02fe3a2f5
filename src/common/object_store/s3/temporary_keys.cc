#include "common/object_store/s3/temporary_keys.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/text/percent_encoding.h"
#include "common/io/root_helper.h"
#include "common/object_store/s3/http_connection.h"
#include "common/object_store/s3/s3_responses.h"
#include "common/object_store/s3/s3_signature.h"

namespace helium::s3 {
namespace {

using KeyClock = TemporaryKeys::Clock;

// The instance metadata service has new keys five minutes before the old ones expire.
constexpr std::chrono::seconds kRefreshBeforeExpiry{270};
// A slow service must not use up the time of an S3 request that could still be sent with the cached keys.
constexpr std::chrono::seconds kRefreshTimeout{2};
constexpr std::chrono::seconds kFetchTimeout{10};

// Sends requests to a service that issues keys.
struct KeyService {
  std::string name;  // For error messages.
  std::string refusal_hint;
  std::unique_ptr<HttpConnection> connection;
  KeyClock::time_point deadline;
  const std::atomic<bool>& canceled;

  // Returns the body of a successful response.
  Result<std::string> send(Request request) {
    request.response_max_bytes = 1 << 20;
    const Result<Response> response = connection->exchange(request, [&](uint64_t) -> Status {
      if (canceled) return fail(ErrorCode::kCanceled, "canceled because the process is shutting down");
      if (KeyClock::now() >= deadline) return fail(ErrorCode::kUnavailable, "timed out");
      return {};
    });
    if (!response && response.error().code == ErrorCode::kUnavailable)
      return fail(ErrorCode::kUnavailable, "no response from " + name);
    if (!response) return fail(Error(response.error()).context(name));
    if (response->ok()) return std::string(as_text(response->body));
    const std::string code = parse_error_response(as_text(response->body)).code;
    const std::string status = fmt::format("(HTTP {}{}{})", response->status, code.empty() ? "" : " ", code);
    if (response->status >= 500 || response->status == 429 || code == "Throttling" || code == "IDPCommunicationError")
      return fail(ErrorCode::kUnavailable, fmt::format("{} reported an error {}", name, status));
    return fail(ErrorCode::kIo, fmt::format("{} refused to issue keys {}", name, status), refusal_hint);
  }
};

std::string_view first_line_of(std::string_view text) { return text.substr(0, text.find_first_of("\r\n")); }

Result<IssuedKeys> fetch_instance_keys(KeyService& service) {
  const auto request = [](const char* method, std::string path, Fields headers) {
    // The address is local to the machine's network, so the request must not go to a proxy.
    return Request{.method = method,
                   .path = std::move(path),
                   .headers = std::move(headers),
                   .allows_address = [](const sockaddr&) { return true; }};
  };
  HELIUM_ASSIGN(const std::string token,
                service.send(request("PUT", "/latest/api/token", {{"x-aws-ec2-metadata-token-ttl-seconds", "60"}})));
  const Fields session{{"x-aws-ec2-metadata-token", std::string(first_line_of(token))}};
  const std::string roles = "/latest/meta-data/iam/security-credentials/";
  HELIUM_ASSIGN(const std::string role, service.send(request("GET", roles, session)));
  HELIUM_ASSIGN(const std::string document,
                service.send(request("GET", roles + percent_encode(first_line_of(role), "-._~+=,@"), session)));
  return parse_instance_keys(document);
}

Result<IssuedKeys> fetch_web_identity_keys(KeyService& service, const Role& role) {
  // Kubernetes replaces the token before it expires, so it is read for each fetch.
  const Result<std::string> token = read_granted_file(role.token_file);
  if (!token) {
    return fail(ErrorCode::kIo, "could not read the web identity token: " + token.error().message,
                "Check AWS_WEB_IDENTITY_TOKEN_FILE.");
  }
  const std::string form = encode_query({{"Action", "AssumeRoleWithWebIdentity"},
                                         {"Version", "2011-06-15"},
                                         {"RoleArn", role.arn},
                                         {"RoleSessionName", "helium"},
                                         {"WebIdentityToken", std::string(first_line_of(*token))}});
  HELIUM_ASSIGN(const std::string document,
                service.send({.method = "POST",
                              .path = "/",
                              .headers = {{"content-type", "application/x-www-form-urlencoded"}},
                              .body = Body::of(as_bytes(form))}));
  return parse_web_identity_keys(document);
}

Result<IssuedKeys> fetch_keys(const Role& role, const Bucket& bucket, const std::string& ca_file,
                              KeyClock::time_point deadline, const std::atomic<bool>& canceled) {
  if (role.token_file.empty()) {
    HELIUM_ASSIGN(auto connection, HttpConnection::create(role.metadata_endpoint, ca_file));
    KeyService service{"the instance metadata service", "Attach a role to this machine.", std::move(connection),
                       deadline, canceled};
    return fetch_instance_keys(service);
  }
  HELIUM_ASSIGN(auto connection, HttpConnection::create(token_service_endpoint(role, bucket), ca_file));
  KeyService service{"the security token service", "Check AWS_ROLE_ARN, and that the role trusts the token's issuer.",
                     std::move(connection), deadline, canceled};
  return fetch_web_identity_keys(service, role);
}

}  // namespace

std::string token_service_endpoint(const Role& role, const Bucket& bucket) {
  if (!role.token_service_endpoint.empty()) return role.token_service_endpoint;
  const std::string_view host = std::string_view(bucket.host).substr(0, bucket.host.find(':'));
  for (const std::string_view domain : {".amazonaws.com", ".amazonaws.com.cn"}) {
    if (host.ends_with(domain)) return fmt::format("https://sts.{}{}", bucket.region, domain);
  }
  return bucket.endpoint;
}

Result<Keys> TemporaryKeys::get(const Role& role, Clock::time_point deadline) {
  MutexLock lock(mutex_);
  const auto has_usable_keys = [&]() REQUIRES(mutex_) {
    return cached_ && cached_->role == role && Clock::now() < cached_->expires_at;
  };
  // A fetch ends within a tenth of a second after `canceled_` is set, and then notifies the callers that wait here.
  if (!fetch_ended_.wait_until(lock, deadline, [&]() REQUIRES(mutex_) { return !is_fetching_ || has_usable_keys(); }))
    return fail(ErrorCode::kUnavailable, "timed out waiting for temporary S3 keys");
  const bool is_refresh = is_fetching_ || has_usable_keys();
  if (is_refresh && (is_fetching_ || Clock::now() < cached_->refresh_at)) return cached_->keys;

  is_fetching_ = true;
  lock.unlock();
  const Clock::time_point end = std::min(deadline, Clock::now() + (is_refresh ? kRefreshTimeout : kFetchTimeout));
  const Result<IssuedKeys> issued = fetch_keys(role, bucket_, ca_file_, end, canceled_);
  lock.lock();
  is_fetching_ = false;
  fetch_ended_.notify_all();

  const Clock::time_point now = Clock::now();
  if (!issued) {
    if (!has_usable_keys()) return fail(issued.error());
    cached_->refresh_at = std::min(cached_->expires_at, now + 10 * refresh_pause_);
    return cached_->keys;
  }
  // Keys that seem to have expired already are used for a short time, because this machine's clock may be wrong, and
  // the instance metadata service extends old keys while it cannot get new ones.
  const Clock::duration lifetime = std::max<Clock::duration>(
      refresh_pause_, std::chrono::seconds(std::clamp<int64_t>(issued->expires_at - std::time(nullptr), 0, 86'400)));
  const Clock::duration refresh_after = std::max({refresh_pause_, lifetime / 2, lifetime - kRefreshBeforeExpiry});
  cached_ = Cached{role, issued->keys, now, now + refresh_after, now + lifetime};
  return issued->keys;
}

bool TemporaryKeys::report_refusal(const Keys& keys) {
  const MutexLock lock(mutex_);
  if (!cached_ || cached_->keys != keys) return true;
  if (Clock::now() < cached_->fetched_at + refresh_pause_) return false;
  cached_.reset();
  return true;
}

}  // namespace helium::s3
