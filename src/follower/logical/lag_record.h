// A branch's history has the times of Helium's commits. LagRecord finds the periods in which those differ too much from
// the source's, so that the control plane can refuse them. All times are in Unix milliseconds. It is pure.

#pragma once

#include <algorithm>
#include <cstdint>

namespace helium::follower::logical {

struct LagRecord {
  static constexpr int64_t kLimit = 60'000;

  int64_t complete_until = 0;  // The committed rows have all of the source's commits before this time.
  int64_t start = 0, end = 0;  // The last period whose lag exceeded kLimit. The first one ends with the first copy.

  // Returns the record for a commit at `now` of the rows that the source had at `source_time`.
  LagRecord after_commit(int64_t now, int64_t source_time) const {
    LagRecord next{std::max(complete_until, source_time), start, end};
    if (now - complete_until <= kLimit || now <= end) return next;
    const bool goes_on = complete_until + kLimit <= end;
    if (!goes_on) next.start = complete_until + kLimit;
    // A period that goes on grows in steps, because the control plane stores each change.
    next.end = now + (goes_on ? 10'000 : 0);
    return next;
  }
};

}  // namespace helium::follower::logical
