// What the handlers of diffs and row histories share: reading states from a request, permissions, and the common
// fields of a job. The functions throw to reject the request.
#pragma once

#include "control/api/call.h"
#include "control/features/jobs/diffs.h"

namespace helium::api {

Routes diff_routes();
Routes row_history_routes();

// Resolves the fields "branch_id", "timestamp" and "lsn" of `input`, and checks that the caller may read that state.
jobs::NamedState read_state(Call& call, const Input& input);
// Calls authorize() for the timeline and the LSN of a state.
void authorize_state(Call& call, Permission permission, const jobs::State& state);
// Does the same for the result of jobs::describe_state(). With `oldest_lsn`, it checks the history back to that LSN.
void check_may_read(Call& call, const json& described, std::optional<Lsn> oldest_lsn = std::nullopt);
// Reads "database_name" and "role_name" from the body, and adds them to the audit entry.
jobs::Login read_login(Call& call);

// Returns how long the query parameter "wait" asks to wait for the end of a job.
Timeout read_wait(const Call& call);
// Returns the project's job, if it has this kind and the caller's key may see it.
jobs::JobRecord find_visible_job(Call& call, const std::string& kind, const std::string& id, Timeout wait = Timeout(0));
// Cancels the job if it is running, and otherwise deletes it.
void cancel_or_delete(const jobs::JobRecord& record);
// Returns the id, the status, the times, the progress and the error.
json job_view(const jobs::JobRecord& record);

}  // namespace helium::api
