// MembershipInquiry: a compute says that there is a later membership. That is a rumour: this member asks other safekeepers, and
// takes what they have. It asks again each second, until it has come to that generation or the object ends.
//
// The constructor waits a moment for the answer, the destructor for a request that is under way. The timeline outlives it.

#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "safekeeper/timeline.h"

namespace helium::safekeeper {

class MembershipInquiry {
 public:
  MembershipInquiry(Timeline& timeline, const wire::Membership& rumour);
  ~MembershipInquiry();

 private:
  void run(const std::set<HostPort>& peers, uint32_t generation);
  Status take_from(const HostPort& peer);

  Timeline& timeline_;
  std::mutex mutex_;
  std::condition_variable changed_;
  bool has_asked_ = false;
  bool ending_ = false;
  std::thread thread_;
};

}  // namespace helium::safekeeper
