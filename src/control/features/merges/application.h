// The work of a merge request in the status merging. The functions block.
//
// MergeRequest::may_have_committed is stored before helium_diff starts, and the merge's transaction inserts a row into
// helium.merges. So whatever is interrupted, either the flag is not set and nothing has happened, or the row tells what
// has. An interrupted merge is never repeated without a new order, because its user may have given up on it.
#pragma once

#include "control/features/jobs/job.h"
#include "control/features/merges/merge_request.h"

namespace helium::merges {

// Merges into the real target, and stores the outcome. After an error, the request may need verify_request().
Status apply_request(jobs::Job& job, MergeRequest request);
// Asks the target whether an interrupted merge has committed, and stores the answer. No helium_diff may be running for
// the request. After an error, call it again later, with the number of such errors.
Status verify_request(jobs::Job& job, const MergeRequest& request, uint64_t earlier_failures);

}  // namespace helium::merges
