// Finds the merge base of two states, for merge requests and for the diff of one branch. It reads helium.merges of a
// state only if control.db knows of a merge that could be the base, so branches that were never merged cost nothing.
// Blocks.
#pragma once

#include "control/jobs/computes.h"
#include "control/merges/merge_base.h"

namespace helium::merges {

// Returns the request ids of the rows that read_merges() has returned.
std::set<std::string> request_ids_of(const nlohmann::json& rows);

// `source` and `target` must have leases, and the base has none. `login` must name the database. If the caller has read
// the target's helium.merges, it passes `in_target`. Errors: kNotAllowed if the states have no common history.
Result<MergeBase> find_merge_base(jobs::Job& job, const jobs::State& source, const jobs::State& target,
                                  const jobs::Login& login,
                                  std::optional<std::set<std::string>> in_target = std::nullopt);

}  // namespace helium::merges
