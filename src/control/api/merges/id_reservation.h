// The option reserve_ids of a new branch. The functions throw to reject the request.
#pragma once

#include "control/api/call.h"

namespace helium::api {

// If the request has the option, checks it and records that the new branch is waiting for its ids. Call it within
// Call::submit(), after the branch's endpoints were planned.
void plan_id_reservation(Call& call, const control::Operation& operation, const std::string& parent_id);

// Returns new_branch_response(). If the branch is waiting for its ids, it first reserves them, and deletes the branch
// if that fails. A request that is repeated with its Idempotency-Key so completes a reservation that a crash
// interrupted.
json created_branch_response(Call& call);

}  // namespace helium::api
