#include "node/relay/lease_renewal.h"

#include <ctime>
#include <set>

#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "node/daemons/relay_messages.h"
#include "node/daemons/periodic_request.h"

namespace helium::relay {
namespace {

constexpr node::LeaseTime kRenewalRound{500};
constexpr node::LeaseTime kUseSafekeepersWithin{2500};
// More requests would only add to the load of a grantor that is slow.
constexpr int kOpenLeaseRequestsMax = 2;

// CLOCK_BOOTTIME keeps running while the machine is suspended.
node::LeaseTime boot_time() {
  timespec now{};
  ::clock_gettime(CLOCK_BOOTTIME, &now);
  return node::LeaseTime(now.tv_sec * 1000 + now.tv_nsec / 1'000'000);
}

}  // namespace

LeaseRenewal::LeaseRenewal(const KnownNodes& nodes) : nodes_(nodes) {
  task_ = {kRenewalRound, PeriodicTask::FirstRun::kImmediately, [this] { renew(); }};
}

bool LeaseRenewal::may_serve() const { return !is_needed_ || boot_time() < end_.load(); }

bool LeaseRenewal::is_in_contact() const { return !is_held_ || boot_time() < end_.load(); }

void LeaseRenewal::renew() {
  using enum state::NodeRole;
  is_needed_ = node::needs_lease(nodes_.all(), nodes_.own());
  is_held_ = node::holds_lease(nodes_.all(), nodes_.own());
  if (!is_held_) return;
  const bool ends_soon = end_.load() - boot_time() < kUseSafekeepersWithin;
  if (rounds_++ % 2 == 0 || ends_soon) {
    for (const state::NodeConfig& each : nodes_.with_role(kControl)) request_in_background(each, kControl);
  }
  if (!ends_soon) return;
  for (const state::NodeConfig& each : nodes_.with_role(kSafekeeper)) request_in_background(each, kSafekeeper);
}

// Each request has its own thread, so that an unreachable grantor delays no other.
void LeaseRenewal::request_in_background(const state::NodeConfig& grantor, state::NodeRole role) {
  const MutexLock requests_lock(mutex_);
  int& open_requests = open_requests_[{grantor.id, role}];
  if (open_requests >= kOpenLeaseRequestsMax) return;
  Result<std::thread> thread = start_thread([this, grantor, role] {
    const bool is_control = role == state::NodeRole::kControl;
    const HostPort address = is_control ? nodes_.control_address(grantor) : HostPort{grantor.host, grantor.port};
    const std::string request = node::encode_message(node::LeaseRequest{nodes_.own()});
    const node::LeaseTime requested_at = boot_time();
    const Result<std::string> body =
        node::post_periodic_request(address, node::kLeasePath, request, node::kLeaseDuration);
    const std::set<node::Grantor> grantors = node::lease_grantors(nodes_.all());
    const MutexLock lock(mutex_);
    --open_requests_[{grantor.id, role}];
    if (!body || !node::decode_message<node::LeaseResponse>(*body).value_or(node::LeaseResponse()).is_granted) return;
    lease_.on_grant({role, grantor.id}, requested_at);
    end_ = lease_.end(grantors);
  });
  if (!thread) return;
  ++open_requests;
  thread->detach();
}

}  // namespace helium::relay
