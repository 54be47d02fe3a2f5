#include "safekeeper/consensus/membership_inquiry.h"

#include <fmt/format.h>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/wire/membership_json.h"

namespace helium::safekeeper {
namespace {

constexpr Timeout kInquiryTimeout{1000};

}  // namespace

MembershipInquiry::MembershipInquiry(Timeline& timeline, const wire::Membership& claimed) : timeline_(timeline) {
  std::set<HostPort> peers;
  for (const wire::Membership& membership : {claimed, timeline.view().membership}) {
    for (const wire::Member& member : wire::all_members(membership)) {
      const HostPort address{auth::safekeeper_host(member.id, member.host), member.http_port};
      if (member.id != timeline.constants().safekeeper_id && auth::is_safekeeper_address(to_string(address)))
        peers.insert(address);
    }
  }
  auto thread = start_thread([this, peers, generation = claimed.generation] { run(peers, generation); });
  if (!thread) {
    log::warn("could not start the thread that fetches the membership from peers", {{"error", thread.error()}});
    return;
  }
  thread_ = std::move(*thread);
  MutexLock lock(mutex_);
  changed_.wait_for(lock, kInquiryTimeout, [this]() REQUIRES(mutex_) { return first_round_done_; });
}

MembershipInquiry::~MembershipInquiry() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void MembershipInquiry::run(const std::set<HostPort>& peers, uint32_t generation) {
  const auto is_done = [&]() REQUIRES(mutex_) { return stopping_ || timeline_.current_generation() >= generation; };
  MutexLock lock(mutex_);
  do {
    for (const HostPort& peer : peers) {
      if (is_done()) break;
      lock.unlock();
      if (const Status fetched = fetch_from(peer); !fetched)
        log::debug("could not fetch the membership from a peer", {{"error", fetched.error()}});
      lock.lock();
    }
    first_round_done_ = true;
    changed_.notify_all();
  } while (!changed_.wait_for(lock, kInquiryTimeout, is_done));
}

Status MembershipInquiry::fetch_from(const HostPort& peer) {
  const std::string path = fmt::format("/v1/tenant/{}/timeline/{}/membership", to_string(timeline_.id().tenant),
                                       to_string(timeline_.id().timeline));
  HELIUM_ASSIGN(const std::string text, http::expect_ok(http::request(peer, "GET", path, "", kInquiryTimeout)));
  HELIUM_ASSIGN(const wire::MembershipReply peer_reply, wire::decode_membership_reply_json(text));
  if (peer_reply.membership.generation > timeline_.current_generation())
    HELIUM_TRY(timeline_.acceptor().accept({.membership = peer_reply.membership, .changer = {}}));
  return {};
}

}  // namespace helium::safekeeper
