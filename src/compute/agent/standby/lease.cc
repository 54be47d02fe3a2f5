#include "compute/agent/standby/lease.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/http/client.h"
#include "common/base/text/json.h"

namespace helium::agent {
namespace {

constexpr Timeout kLeaseTimeout{5000};  // Also limits how long a request can delay a stop.
constexpr Timeout kLeaseRetry{100};
constexpr Timeout kLeaseWaitDuringMove{500};  // How long one silent pageserver may delay the use of the other.
// The intervals between renewals of a lease, which lasts ten minutes. A static endpoint renews rarely, because each
// renewal makes the pageserver upload to the object store. A standby renews often, because its leased LSN advances with
// its replay.
constexpr std::chrono::seconds kStaticRenewal{60}, kStandbyRenewal{1};

bool is_final_lease_error(ErrorCode code) {
  return code == ErrorCode::kLsnTooOld || code == ErrorCode::kNotFound || code == ErrorCode::kInvalid;
}

}  // namespace

// Each request has its own thread, so that the caller need not wait for a pageserver that has vanished. A request that
// has no response in time continues, and a later call with the same body uses its response.
std::vector<Result<std::string>> Lease::send_to_pageservers(const std::string& body) {
  const std::string path = fmt::format("/v1/tenant/{}/timeline/{}/lsn_lease", to_string(spec_.timeline.tenant),
                                       to_string(spec_.timeline.timeline));
  const std::vector<HostPort> apis = peers_.pageserver_apis();
  MutexLock lock(mutex_);
  std::erase_if(calls_, [&](const auto& each) {
    return each.second.response && (each.second.body != body || std::ranges::count(apis, each.first) == 0);
  });
  for (const HostPort& api : apis) {
    if (!calls_.try_emplace(api, Call{body}).second) continue;
    threads_.submit([this, api, path, body] {
      Result<std::string> response = http::expect_ok(http::request(api, "POST", path, body, kLeaseTimeout));
      const MutexLock response_lock(mutex_);
      calls_.at(api).response = std::move(response);
      responded_.notify_all();
    });
  }
  const auto deadline = std::chrono::steady_clock::now() + (apis.size() > 1 ? kLeaseWaitDuringMove : kLeaseTimeout);
  const auto all_responded = [&]() REQUIRES(mutex_) {
    for (const HostPort& api : apis)
      if (!calls_.at(api).response) return false;
    return true;
  };
  while (!responded_.wait_for(lock, kLeaseRetry, all_responded))
    if (std::chrono::steady_clock::now() >= deadline || peers_.pageserver_apis() != apis) break;
  std::vector<Result<std::string>> responses;
  for (const HostPort& api : apis) {
    const auto call = calls_.find(api);
    if (call != calls_.end() && call->second.response && call->second.body == body)
      responses.push_back(std::move(*calls_.extract(call).mapped().response));
    else
      responses.push_back(fail(ErrorCode::kTimeout, "the pageserver at " + to_string(api) + " has not responded yet"));
  }
  return responses;
}

// Sends one lease request. While the tenant is moving, it goes to both pageservers.
Result<Lsn> Lease::request_lease(Lsn lsn) {
  using nlohmann::json;
  const bool is_standby = spec_.mode == EndpointMode::kStandby;
  json request{{"lsn", to_string(lsn)}};
  if (is_standby)
    request["standby"] = spec_.name;
  else if (!valid_until().empty())
    request["renewal"] = true;  // Keeps the pageserver from rounding the already leased LSN down again.
  Result<Lsn> granted = fail(ErrorCode::kUnavailable, "no pageserver has granted a lease");
  bool may_retry = false;  // A refusal is final only if every pageserver refuses.
  for (const Result<std::string>& text : send_to_pageservers(request.dump())) {
    if (!text && !granted && !may_retry) granted = fail(text.error());
    if (!text && !is_final_lease_error(text.error().code)) may_retry = true;
    json response = try_parse_json(text.value_or(""));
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
    if (granted || is_final_lease_error(granted.error().code)) return granted;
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
