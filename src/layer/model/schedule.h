// The engine's model: two pageservers that take one tenant from each other, by a seed, in one thread.
//
// Steps: WAL, flushes, jobs, cutoffs, leases, branches, promotions, deletions, uploads, evictions, archives, damage, kills,
// power cuts, lost disks, take-overs between any two calls to the store. Demanded are:
//   - nobody, owner or not, ever reads anything but the truth or an error;
//   - the owner reads everything that was promised: the window, branch points, leases; and has the WAL that it was told to drop;
//   - jobs end, within their bounds; in the end the store alone has all, is whole, and has nothing that nobody names.

#pragma once

#include <cstdint>
#include <string>

#include "layer/model/machine.h"

namespace helium::layer::model {

struct Schedule {
  uint64_t seed = 0;
  int steps = 120;
  Bug bug = Bug::kNone;
  bool is_calm = false;              // no operation fails by chance
  uint64_t cut_before = UINT64_MAX;  // the power goes before this operation of disk or store
};

struct Outcome {
  std::string violation;  // empty: none
  uint64_t operations = 0, jobs = 0, cutoffs = 0, deletions = 0, promotions = 0, takeovers = 0, fetched_bytes = 0, reads = 0;
  friend bool operator==(const Outcome&, const Outcome&) = default;
};

Outcome run_schedule(const Schedule& schedule);

}  // namespace helium::layer::model
