// An operation is an accepted request together with the steps that execute it. This file does no I/O.
//
// The operation and the ids that it will use are stored in the same commit as the request's state change, before any
// side effect. Each step then consists of a repeatable side effect, apply_step_outcome(), and a commit. After a crash,
// the next process resumes at `next_step`.
#pragma once

#include "control/state/config.h"
#include "control/core/error_codes.h"

namespace helium::control {

enum class StepKind {
  kCreateTimeline,   // Creates the timeline at the pageserver, and a project's first one also at the safekeepers.
  kClose,            // Prevents the timeline's endpoints from starting. Has no external effect.
  kStopEndpoints,    // Stops the timeline's endpoints, except static ones that a user created.
  kSwap,             // Exchanges the branches of `timeline` and `other`. Has no external effect.
  kRemoveEndpoints,  // Removes the endpoints of the timeline, or of the project if `timeline` is unset.
  kPurge,            // Deletes the data of the timeline, or of the project if `timeline` is unset.
  kConfigure,        // Sends `input` to the pageserver as the tenant's configuration.
  kPutEndpoint,      // Creates or updates an endpoint. `input` is its registration.
  kStart,
  kSuspend,
  kRemoveEndpoint,
  kChangeCatalog,  // Changes a role or database. `input` is a CatalogChange.
};
std::string_view step_name(StepKind kind);  // These names are stored in control.db.

struct Step {
  StepKind kind = StepKind::kClose;
  TimelineId timeline{}, other{};
  std::string endpoint{};  // The endpoint's name.
  std::string input{};
  friend bool operator==(const Step&, const Step&) = default;
};

struct Operation {
  std::string id;      // A UUID.
  std::string action;  // The API's name for the operation.
  TenantId tenant;
  std::string branch_id, endpoint_id;
  std::string request_digest;           // A digest of the request, if it had an Idempotency-Key.
  std::set<std::string> holds, shares;  // Object ids that the operation locks exclusively or shared.
  std::vector<Step> steps;
  size_t next_step = 0;
  int failures = 0;
  bool has_failed = false;  // True after a permanent failure.
  Error error;              // The most recent error.
  state::UnixMillis created_at = 0, updated_at = 0;

  bool is_open() const { return !has_failed && next_step < steps.size(); }
};

// Returns kObjectLocked, naming the other operation, if `operation` conflicts with an open one.
Status check_no_conflict(const Operation& operation, const std::vector<Operation>& open);

// Applies the outcome of the next step's side effect to `config` and `operation`. The LSN in `outcome` is the start of
// a newly created timeline.
void apply_step_outcome(state::ClusterConfig& config, Operation& operation, const Result<Lsn>& outcome,
                        state::Instant now);
// Returns how long to wait before the next attempt. It doubles with each failure, up to two seconds.
Timeout retry_backoff(const Operation& operation);

}  // namespace helium::control
