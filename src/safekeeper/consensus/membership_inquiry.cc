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

constexpr Timeout kInquiryPatience{1000};

}  // namespace

MembershipInquiry::MembershipInquiry(Timeline& timeline, const wire::Membership& rumour) : timeline_(timeline) {
  std::set<HostPort> peers;
  for (const wire::Membership& membership : {rumour, timeline.view().membership}) {
    for (const wire::Member& member : wire::all_members(membership)) {
      const HostPort address{member.host, member.http_port};
      if (member.id != timeline.constants().safekeeper_id && auth::is_safekeeper_address(to_string(address))) peers.insert(address);
    }
  }
  auto thread = start_thread([this, peers, generation = rumour.generation] { run(peers, generation); });
  if (!thread) {
    log::warn("could not start the thread that fetches the membership from peers", {{"error", thread.error()}});
    return;
  }
  thread_ = std::move(*thread);
  MutexLock lock(mutex_);
  changed_.wait_for(lock, kInquiryPatience, [this]() REQUIRES(mutex_) { return has_asked_; });
}

MembershipInquiry::~MembershipInquiry() {
  {
    const MutexLock lock(mutex_);
    ending_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void MembershipInquiry::run(const std::set<HostPort>& peers, uint32_t generation) {
  const auto is_over = [&]() REQUIRES(mutex_) { return ending_ || timeline_.current_generation() >= generation; };
  MutexLock lock(mutex_);
  do {
    for (const HostPort& peer : peers) {
      if (is_over()) break;
      lock.unlock();
      if (const Status taken = take_from(peer); !taken) log::debug("could not fetch the membership from a peer", {{"error", taken.error()}});
      lock.lock();
    }
    has_asked_ = true;
    changed_.notify_all();
  } while (!changed_.wait_for(lock, kInquiryPatience, is_over));
}

Status MembershipInquiry::take_from(const HostPort& peer) {
  const std::string path =
      fmt::format("/v1/tenant/{}/timeline/{}/membership", to_string(timeline_.id().tenant), to_string(timeline_.id().timeline));
  HELIUM_ASSIGN(const std::string text, http::expect_ok(http::request(peer, "GET", path, "", kInquiryPatience)));
  HELIUM_ASSIGN(const wire::MembershipReply theirs, wire::decode_membership_reply_json(text));
  if (theirs.membership.generation > timeline_.current_generation())
    HELIUM_TRY(timeline_.acceptor().accept({.membership = theirs.membership, .changer = {}}));
  return {};
}

}  // namespace helium::safekeeper
