// Converts merge requests into the API's JSON.
#pragma once

#include "control/api/call.h"
#include "control/features/merges/merge_request.h"

namespace helium::api {

// Returns true if the request waits for its merge, and whoever approved it is no longer an admin.
bool has_lost_approval(Call& call, const merges::MergeRequest& request);

// Returns the fields that a viewer may read. They contain no data of the database.
json merge_request_summary(Call& call, const merges::MergeRequest& request);
// Returns {"merge_request": …} with all fields.
json merge_request_response(Call& call, const merges::MergeRequest& request);

}  // namespace helium::api
