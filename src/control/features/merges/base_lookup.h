// Chooses the merge base of two states, for merge requests and for the diff of one branch. The functions block, and
// `login` must name the database. If a head has the row of a merge whose outcome was unknown, reading that head also
// completes the merge's record.
#pragma once

#include "control/features/jobs/computes.h"
#include "control/features/merges/merge_base.h"
#include "control/features/merges/merge_program.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

// Returns a head for a state, which must have a lease. It starts a compute to read the state's helium.merges.
Result<Head> read_head(jobs::Job& job, const jobs::State& state, const jobs::Login& login);

// Returns a base with a lease. If `choices` accept kUnclearBase, it takes the newest one that is stored where it would
// otherwise refuse. Errors: kNotAllowed if the states have no common history or several bases, if their base or the
// record of its merge is no longer stored, or if a side has got the base through a merge that is not verified.
Result<MergeBase> choose_merge_base(jobs::Job& job, const Head& source, const Head& target, const jobs::Login& login,
                                    const Choices& choices);

// Returns a merge's target with all its WAL. `log` was read through `target`. `now` is its last commit, which can be
// earlier than the fork of a child. The base would then move with the target's next commit.
Result<Head> live_head(jobs::Job& job, const jobs::State& now, const jobs::Connection& target, const MergeLog& log);

}  // namespace helium::merges
