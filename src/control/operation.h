// An operation: an order that was accepted, and the steps that carry it out. Pure.
//
// It is stored, with the ids that it will use, in the same commit as the order's change of state, before anything happens outside.
// Then, step by step: the effect, which may be repeated; conclude_step(); a commit. Whoever comes after a crash goes on at
// `next_step`.
#pragma once

#include "cluster/config.h"
#include "control/refusals.h"

namespace helium::control {

using namespace cluster;

enum class StepKind {
  kCreateTimeline,   // at the pageserver; a project's first one also at the safekeepers
  kClose,            // no effect outside: no endpoint of the timeline starts any more
  kStopEndpoints,    // of the timeline, but for static ones that a user made
  kSwap,             // no effect outside: `timeline` and `other` exchange their branches
  kRemoveEndpoints,  // of the timeline; without one, of the project
  kPurge,            // likewise: its data goes
  kConfigure,        // `input` is for the tenant's configuration at the pageserver
  kPutEndpoint,      // `input` is its registration
  kStart,
  kSuspend,
  kRemoveEndpoint,
  kChangeCatalog,  // `input` is a CatalogChange
};
std::string_view step_name(StepKind kind);  // stored

struct Step {
  StepKind kind = StepKind::kClose;
  TimelineId timeline{}, other{};
  std::string endpoint{};  // its name
  std::string input{};
  friend bool operator==(const Step&, const Step&) = default;
};

struct Operation {
  std::string id;      // a UUID
  std::string action;  // as the API calls it
  TenantId tenant;
  std::string branch_id, endpoint_id;
  std::string request_digest;            // of an order that came with an Idempotency-Key
  std::set<std::string> holds, shares;   // ids: what one holds, no other holds or shares
  std::vector<Step> steps;
  size_t next_step = 0;
  int failures = 0;
  bool has_failed = false;  // for good
  Error error;              // the last one
  UnixMillis created_at = 0, updated_at = 0;

  bool is_open() const { return !has_failed && next_step < steps.size(); }
};

// kLocked names the one that is in the way.
Status check_no_conflict(const Operation& wanted, const std::vector<Operation>& open);

// What follows from the outcome of the next step's effect, for both. The LSN is where a new timeline starts.
void conclude_step(ClusterConfig& config, Operation& operation, const Result<Lsn>& outcome, Instant now);
Timeout retry_pause(const Operation& operation);

}  // namespace helium::control
