// Starts the refreshes of anonymized branches (control/features/copies/refresh.h), on request and by schedule.
//
// A refresh reads the original values. So only a caller who may read the rows of the origin can start one, or use the
// branch's rules and schedule. The functions that take a Call throw to reject the request.

#pragma once

#include "control/api/call.h"
#include "control/features/copies/copy_records.h"

namespace helium::api {

// Returns the caller's request as one for the origin of a copy, so that branch() is the origin. Throws unless the
// caller may read its rows.
Call call_on_origin(const Call& call, const control::CopyRecord& record);

// Makes the copy that `operation` creates a refreshing one. `input` is the request's field "refresh". Call it within
// submit(), after the endpoints are planned.
void plan_refreshing_copy(Call& call, control::Operation& operation, const Input& input);
// Gives the endpoints that `operation` creates read-only transactions by default, unless the branch is writable.
void apply_read_only_default(const control::Refresh& refresh, control::Operation& operation);

// The handlers of POST and PATCH B/refresh.
void submit_refresh(Call& call);
void update_refresh(Call& call, control::Operation& operation, state::Instant now);
// Returns the field "refresh" of a copy.
json refresh_view(Call& call, const control::Refresh& refresh);

// Adds the recurring work that starts scheduled refreshes, and deletes the branches on expired generations.
void add_refresh_reconciler(control::Engine& engine);

}  // namespace helium::api
