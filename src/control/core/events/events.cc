#include "control/core/events/events.h"

#include <algorithm>
#include <map>

#include "common/base/log.h"
#include "control/core/branch_parents.h"

namespace helium::control {
namespace {

bool is_announced(const std::optional<state::TimelineConfig>& timeline) {
  return timeline && timeline->branch.is_listed() && !timeline->creation;
}

nlohmann::json branch_event_data(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  nlohmann::json branch{{"id", timeline.branch.id}, {"name", timeline.branch_name}};
  const state::TimelineConfig* current = tenant.find_timeline(timeline.id);
  if (const state::TimelineConfig* parent = current ? parent_of(tenant, *current) : nullptr)
    branch["parent_id"] = parent->branch.id;
  if (timeline.branch.expires_at != 0) branch["expires_at"] = state::rfc3339(timeline.branch.expires_at);
  return {{"branch", branch}};
}

}  // namespace

bool event_matches(std::string_view filter, std::string_view type) {
  return filter.ends_with(".*") ? type.starts_with(filter.substr(0, filter.size() - 1)) : filter == type;
}

Delivery make_delivery(const Webhook& webhook, std::string_view type, nlohmann::json data, state::UnixMillis now) {
  data["project_id"] = webhook.project;
  return {.id = "msg_" + hex(random_id_bytes()),
          .webhook = webhook.id,
          .project = webhook.project,
          .event_type = std::string(type),
          .payload = json_text({{"type", type}, {"timestamp", state::rfc3339(now)}, {"data", std::move(data)}}),
          .created_at = now,
          .next_attempt_at = now};
}

std::vector<state::Document> enqueue_delivery(const state::Cluster& cluster, const Delivery& delivery) {
  std::vector<state::Document> writes = delivery_documents(cluster, delivery);
  const state::DocumentQuery overflow{
      .kind = kPendingDeliveryKind, .label = delivery.webhook, .skip = kPendingDeliveriesMax - 1};
  for (Delivery& oldest : select_documents<Delivery>(cluster, overflow).value_or(std::vector<Delivery>())) {
    oldest.status = "failed";
    oldest.error = fmt::format("the queue of {} undelivered events was full", kPendingDeliveriesMax);
    std::ranges::move(delivery_documents(cluster, oldest), std::back_inserter(writes));
  }
  return writes;
}

std::vector<state::Document> event_documents(const state::Cluster& cluster, const TenantId& tenant,
                                             std::string_view type, const nlohmann::json& data) {
  std::vector<state::Document> writes;
  const Result<std::vector<Webhook>> webhooks = list_webhooks(cluster, tenant);
  if (!webhooks) {
    log::warn("could not store an event for webhooks", {{"tenant", tenant}, {"error", webhooks.error()}});
    return writes;
  }
  const auto matches = [&](const std::string& filter) { return event_matches(filter, type); };
  for (const Webhook& webhook : *webhooks) {
    if (!webhook.is_enabled || (!webhook.events.empty() && std::ranges::none_of(webhook.events, matches))) continue;
    std::ranges::move(enqueue_delivery(cluster, make_delivery(webhook, type, data, state::unix_millis())),
                      std::back_inserter(writes));
  }
  return writes;
}

void stage_event(state::Cluster& cluster, const TenantId& tenant, std::string_view type, const nlohmann::json& data) {
  for (state::Document& each : event_documents(cluster, tenant, type, data)) cluster.stage(std::move(each));
}

void stage_failure_event(state::Cluster& cluster, const Operation& operation) {
  // The error is left out, because a message of PostgreSQL may quote a row.
  nlohmann::json view{{"id", operation.id}, {"action", operation.action}};
  if (!operation.branch_id.empty()) view["branch_id"] = operation.branch_id;
  if (!operation.endpoint_id.empty()) view["endpoint_id"] = operation.endpoint_id;
  stage_event(cluster, operation.tenant, "operation.failed", {{"operation", view}});
}

std::vector<BranchEvent> branch_events(const state::StateChanges& changes) {
  // A restore moves a branch to another timeline, so its two versions are matched by the branch's id.
  struct Versions {
    const state::TimelineConfig *before = nullptr, *after = nullptr;
  };
  std::map<std::pair<TenantId, std::string>, Versions> branches;
  for (const state::StateChanges::Timeline& each : changes.timelines) {
    if (is_announced(each.before)) branches[{each.tenant, each.before->branch.id}].before = &*each.before;
    if (is_announced(each.after)) branches[{each.tenant, each.after->branch.id}].after = &*each.after;
  }
  std::vector<BranchEvent> events;
  for (const auto& [id, versions] : branches) {
    const auto [before, after] = versions;
    if (before == nullptr)
      events.push_back({id.first, "branch.created", after});
    else if (after == nullptr)
      events.push_back({id.first, "branch.deleted", before});
    else if (after->branch.reset_at != before->branch.reset_at)
      events.push_back({id.first, "branch.restored", after});
  }
  return events;
}

std::vector<state::Document> branch_event_documents(const state::Cluster& cluster, const state::StateChanges& changes) {
  std::vector<state::Document> writes;
  for (const BranchEvent& event : branch_events(changes)) {
    const state::TenantConfig* tenant = cluster.config.find_tenant(event.tenant);
    if (tenant == nullptr) continue;  // The commit also removes the project's webhooks.
    std::ranges::move(event_documents(cluster, event.tenant, event.type, branch_event_data(*tenant, *event.timeline)),
                      std::back_inserter(writes));
  }
  return writes;
}

}  // namespace helium::control
