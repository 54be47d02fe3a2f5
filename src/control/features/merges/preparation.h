// The work of a merge request in the status preparing. It changes neither the source nor the target, so it can be
// repeated after a crash. Blocks.
#pragma once

#include "control/features/jobs/job.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

// Chooses the states if the request needs a new plan, compares them, rehearses the merge, and stores the outcome.
Status prepare_request(jobs::Job& job, MergeRequest request);

}  // namespace helium::merges
