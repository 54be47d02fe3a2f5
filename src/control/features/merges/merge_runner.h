// Runs one job for each merge request whose status is preparing or merging. The stored request says what is to be done,
// so this code keeps nothing that a restart would lose. All functions are thread safe.
#pragma once

#include "control/features/jobs/job.h"
#include "control/features/merges/merge_request.h"
#include "control/store/tenants/tenant_watch.h"

namespace helium::merges {

// Starts the job that the stored request needs, or cancels the one that it no longer wants. Call it after each change.
// If the project has too many jobs, the request waits for start_waiting_jobs().
void advance_request(control::Engine& engine, const TenantId& tenant, const std::string& id);
// Returns the request when it no longer needs a job, or when `wait` has passed.
Result<MergeRequest> await_request(const state::Cluster& cluster, const TenantId& tenant, const std::string& id,
                                   Timeout wait);
// Describes what a request that needs a job is doing or waiting for.
jobs::Progress request_progress(const MergeRequest& request);

// Calls advance_request() for every request that needs a job. Call it about once a second.
void start_waiting_jobs(control::Engine& engine);
// Closes the requests whose branch is gone, keeps the diffs of open ones, and removes the hidden snapshots that are not
// needed. Call it every few seconds.
// `tenants` must have the condition has_hidden_snapshots().
void clean_up_merge_requests(control::Engine& engine, state::TenantFilter& tenants);
bool has_hidden_snapshots(const state::TenantConfig& tenant);

}  // namespace helium::merges
