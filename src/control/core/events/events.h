// Stores the events that webhooks announce (docs/reference/webhooks.md).
//
// An event is written in the same commit as the change that causes it, so a crash can neither lose it nor announce a
// change that did not happen. helium_control delivers it later (dispatcher.h). An event's data must hold only ids,
// names, statuses and counts: no rows, no SQL, and no message of PostgreSQL, which may quote a row.
#pragma once

#include "control/core/events/records.h"

namespace helium::control {

struct Operation;

inline constexpr std::string_view kEventTypes[] = {
    "branch.created",       "branch.restored",        "branch.deleted",       "operation.failed",
    "quota.exceeded",       "merge_request.opened",   "merge_request.ready",  "merge_request.conflicts",
    "merge_request.failed", "merge_request.approved", "merge_request.merged", "merge_request.closed",
    "finding.opened",       "finding.resolved",       "branch.refresh_failed"};

// Returns true if `filter` is the event type `type`, or its group, such as "branch.*". Does no I/O.
bool event_matches(std::string_view filter, std::string_view type);

// Returns the writes that queue an event for each of the project's webhooks that subscribes to `type`. Commit them
// together with the change. `data` is a JSON object, to which this function adds "project_id". If the webhooks cannot
// be read, it logs the error and returns no writes, because a webhook must not make a change fail.
std::vector<state::Document> event_documents(const state::Cluster& cluster, const TenantId& tenant,
                                             std::string_view type, const nlohmann::json& data);
// Adds event_documents() to the next Cluster::store().
void stage_event(state::Cluster& cluster, const TenantId& tenant, std::string_view type, const nlohmann::json& data);
// Stages the event "operation.failed", unless the operation is already stored as failed.
void stage_failure_event(state::Cluster& cluster, const Operation& operation);

struct BranchEvent {
  TenantId tenant;
  std::string_view type;
  const state::TimelineConfig* timeline;  // Points into the StateChanges.
};
// Returns the events of the branches that a commit creates, restores or deletes. Does no I/O.
std::vector<BranchEvent> branch_events(const state::StateChanges& changes);
// Returns the writes that queue those events. Meant to be installed as Cluster::documents_for_changes.
std::vector<state::Document> branch_event_documents(const state::Cluster& cluster, const state::StateChanges& changes);

// Returns a new delivery of an event to one webhook.
Delivery make_delivery(const Webhook& webhook, std::string_view type, nlohmann::json data, state::UnixMillis now);
// Returns the writes that queue a new delivery. If the webhook's queue is full, they give up its oldest delivery.
std::vector<state::Document> enqueue_delivery(const state::Cluster& cluster, const Delivery& delivery);

}  // namespace helium::control
