// MembershipInquiry handles a compute's report that the timeline has a newer membership (set of safekeepers). A compute
// is not trusted to change the membership, so this safekeeper queries other safekeepers and accepts a newer membership
// that one of them has. It retries every second until it has reached the reported generation or the object is
// destroyed.
//
// The constructor waits up to a second for the first round of responses. The destructor waits for a request in
// progress. The timeline must outlive this object.

#pragma once

#include <thread>

#include "common/base/threads/mutex.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

class MembershipInquiry {
 public:
  MembershipInquiry(Timeline& timeline, const wire::Membership& claimed);
  ~MembershipInquiry();

 private:
  void run(const std::set<HostPort>& peers, uint32_t generation);
  Status fetch_from(const HostPort& peer);

  Timeline& timeline_;
  Mutex mutex_;
  CondVar changed_;
  bool first_round_done_ GUARDED_BY(mutex_) = false;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace helium::safekeeper
