// An operation is an accepted request together with the steps that execute it. This file does no I/O.
//
// The operation and the ids that it will use are stored in the same commit as the request's state change, before any
// side effect. Each step then consists of a repeatable side effect, apply_step_outcome(), and a commit. After a crash,
// the next process resumes at `next_step`.
#pragma once

#include <algorithm>

#include "common/base/text/fields.h"
#include "common/state/endpoint.h"

namespace helium::control {

BOOST_DEFINE_ENUM_CLASS(
    StepKind,
    // Creates the timeline at the pageserver. The first timeline of a project is also created at the safekeepers.
    kCreateTimeline,
    kClose,            // Prevents the timeline's endpoints from starting. Changes only control.db.
    kStopEndpoints,    // Stops the timeline's endpoints, except user-created static ones (read-only at a fixed LSN).
    kSwap,             // Gives the branch of Step::timeline to Step::other and vice versa. Changes only control.db.
    kRemoveEndpoints,  // Removes the endpoints of the timeline, or of the project if `timeline` is unset.
    kPurge,            // Deletes the data of the timeline, or of the project if `timeline` is unset.
    kConfigure,        // Sends `input` to the pageserver as the tenant's configuration.
    kAttach,           // Loads the tenant from the object store at its pageserver.
    kDetach,           // Uploads the tenant, and removes it from its pageserver.
    kPromote,      // Makes the timeline independent of its ancestor, and records which timelines became its children.
    kPutEndpoint,  // Creates or updates an endpoint. `input` is the endpoint's encoded configuration.
    kStart, kSuspend, kRemoveEndpoint,
    kChangeCatalog,  // Changes a role or database. `input` is a CatalogChange.
    // Creates the timeline as a copy of Step::other with a newer PostgreSQL. `input` holds the UpgradeOptions.
    kUpgrade,
    // Creates the timeline as a schema-only or anonymized copy. `input` is a CopyStep.
    kCopy,
    // Creates the timeline as a copy of the outside server that the project follows.
    kCopySource)

struct Step {
  StepKind kind = StepKind::kClose;
  TimelineId timeline{}, other{};
  std::string endpoint{};  // The endpoint's name.
  std::string input{};
  friend bool operator==(const Step&, const Step&) = default;
};
HELIUM_FIELDS(Step, kind, timeline, other, endpoint, input)

struct Operation {
  std::string id;      // A UUID.
  std::string action;  // The API's name for the operation.
  TenantId tenant;
  std::string branch_id, endpoint_id;
  std::string request_digest;  // A digest of the request, if it had an Idempotency-Key.
  // The ids of the objects (such as branches and endpoints) that the operation locks: `holds` exclusively, and `shares`
  // in shared mode.
  std::set<std::string> holds, shares;
  std::vector<Step> steps;
  size_t next_step = 0;
  int failures = 0;
  bool has_failed = false;  // True after a permanent failure.
  Error error;              // The most recent error.
  state::UnixMillis created_at = 0, updated_at = 0;
  // True if a `helium` command submitted the operation. Its errors are then written for the operator.
  bool is_command = false;
  // What a long operation is doing, and what the user should know about its result. Tenants can read both.
  std::string progress{};
  std::vector<std::string> warnings{};

  bool is_open() const { return !has_failed && next_step < steps.size(); }
  // Returns the first step of this kind, or null.
  const Step* find_step(StepKind kind) const {
    const auto found = std::ranges::find(steps, kind, &Step::kind);
    return found == steps.end() ? nullptr : &*found;
  }
  // True for the operations of `helium endpoint start`, `stop` and `restart` (see run_process_command()).
  bool is_process_command() const {
    return is_command && !steps.empty() && (steps[0].kind == StepKind::kSuspend || steps[0].kind == StepKind::kStart);
  }
};
HELIUM_FIELDS(Operation, id, action, (tenant_id, tenant), branch_id, endpoint_id, request_digest, holds, shares, steps,
              next_step, failures, has_failed, error.code, error.message, error.detail, error.hint, created_at,
              updated_at, is_command, progress, warnings)

// Returns kObjectLocked, naming the other operation, if `operation` conflicts with an open one.
Status check_no_conflict(const Operation& operation, const std::vector<Operation>& open);

// Returns how long to wait before the next attempt. It doubles with each failure, up to two seconds.
Timeout retry_backoff(const Operation& operation);

// The read-only endpoint from which a kCopy step reads has this prefix. It may start while its branch is closed.
inline constexpr std::string_view kCopySourcePrefix = "copy-";

}  // namespace helium::control
