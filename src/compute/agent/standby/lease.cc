#include "compute/agent/standby/lease.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/http/client.h"

namespace helium::agent {
namespace {

constexpr Timeout kLeaseTimeout{5000};  // Also limits how long a request can delay a stop.
constexpr Timeout kLeaseRetry{100};
// The intervals between renewals of a lease, which lasts ten minutes. A static endpoint renews rarely, because each
// renewal makes the pageserver upload to the object store. A standby renews often, because its leased LSN advances with
// its replay.
constexpr std::chrono::seconds kStaticRenewal{60}, kStandbyRenewal{1};

}  // namespace

// Sends one lease request. While the tenant is moving, it goes to both pageservers.
Result<Lsn> Lease::request_lease(Lsn lsn) {
  using nlohmann::json;
  const bool is_standby = spec_.mode == EndpointMode::kStandby;
  const std::string path = fmt::format("/v1/tenant/{}/timeline/{}/lsn_lease", to_string(spec_.timeline.tenant),
                                       to_string(spec_.timeline.timeline));
  json request{{"lsn", to_string(lsn)}};
  if (is_standby)
    request["standby"] = spec_.name;
  else if (!valid_until().empty())
    request["renewal"] = true;  // Keeps the pageserver from rounding the already leased LSN down again.
  Result<Lsn> granted = fail(ErrorCode::kUnavailable, "no pageserver has granted a lease");
  for (const HostPort& api : peers_.pageserver_apis()) {
    const Result<std::string> text = http::expect_ok(http::request(api, "POST", path, request.dump(), kLeaseTimeout));
    if (!text && !granted) granted = fail(text.error());
    json response = json::parse(text.value_or(""), nullptr, false);
    if (!response.is_object() || !response["lsn"].is_string() || !response["valid_until"].is_string()) continue;
    granted = parse_lsn(response["lsn"].get<std::string>());
    if (const json& end = response["last_record_lsn"]; end.is_string())
      peers_.check_term_history(response["term_history"], parse_lsn(end.get<std::string>()).value_or(Lsn()),
                                "the pageserver");
    renewal_due_at_ = std::chrono::steady_clock::now() + (is_standby ? kStandbyRenewal : kStaticRenewal);
    const MutexLock lock(mutex_);
    valid_until_ = response["valid_until"].get<std::string>();
  }
  const MutexLock lock(mutex_);
  last_error_ = granted ? "" : granted.error().full_text();
  return granted;
}

Result<Lsn> Lease::acquire(Lsn lsn, const std::stop_token& stop) {
  do {
    Result<Lsn> granted = request_lease(lsn);
    if (granted) return granted;
    const ErrorCode code = granted.error().code;
    if (code == ErrorCode::kLsnTooOld || code == ErrorCode::kNotFound || code == ErrorCode::kInvalid) return granted;
  } while (sleep_unless_stopped(stop, kLeaseRetry));
  return fail(ErrorCode::kCanceled, "the compute is stopping");
}

Status Lease::renew(Lsn lsn) {
  if (std::chrono::steady_clock::now() < renewal_due_at_) return {};
  const Result<Lsn> granted = request_lease(lsn);
  if (!granted && granted.error().code == ErrorCode::kLsnTooOld) return fail(granted.error());
  return {};
}

std::string Lease::valid_until() const {
  const MutexLock lock(mutex_);
  return valid_until_;
}

std::vector<StorageWait> Lease::waits() const {
  const MutexLock lock(mutex_);
  if (last_error_.empty()) return {};
  return {{"a lease", last_error_, 0}};
}

}  // namespace helium::agent
