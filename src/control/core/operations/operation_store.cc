#include "control/core/operations/operation_store.h"

#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "control/core/events/events.h"

namespace helium::control {

std::string encode_operation(const Operation& operation) {
  nlohmann::json out = operation;
  if (!operation.is_open()) out["ended_at"] = operation.updated_at;
  return json_text(out);
}

Result<Operation> decode_operation(std::string_view text) {
  HELIUM_ASSIGN(Operation operation, decode_document<Operation>(kOperationKind, text));
  // The defaults of these fields would run other steps.
  const nlohmann::json stored = parse_json(text);
  if (!stored.contains("id") || !stored.contains("tenant_id") || !stored.contains("next_step") ||
      !stored.contains("steps") ||
      !std::ranges::all_of(stored["steps"], [](const nlohmann::json& step) { return step.contains("kind"); }))
    return fail(ErrorCode::kCorrupt, "a stored operation is incomplete");
  return operation;
}

std::string uuid_from_seed(std::string_view seed) {
  const Sha256::Digest digest = Sha256().add(as_bytes(seed)).finish();
  const std::string digits = hex({reinterpret_cast<const uint8_t*>(digest.data()), 15});
  return fmt::format("{}-{}-4{}-a{}-{}", digits.substr(0, 8), digits.substr(8, 4), digits.substr(12, 3),
                     digits.substr(15, 3), digits.substr(18));
}

void stage_operation(state::Cluster& cluster, const Operation& operation) {
  cluster.stage({kOperationKind, operation.id, to_string(operation.tenant), encode_operation(operation)});
  cluster.stage({kOpenOperationKind, operation.id, to_string(operation.tenant), operation.is_open() ? "{}" : ""});
  if (operation.is_open()) return;
  if (operation.has_failed && !load_operation(cluster, operation.id).value_or(Operation()).has_failed)
    stage_failure_event(cluster, operation);
  // This operation counts towards the limit, whether or not it is among the newest.
  const auto oldest = cluster.state().records().select(
      {.kind = kOperationKind, .owner = to_string(operation.tenant), .skip = kFinishedOperationsMax - 1});
  for (size_t i = 0; oldest && i < oldest->size(); ++i) {
    const std::string& id = (*oldest)[i].id;
    if (id != operation.id && !cluster.state().find(kOpenOperationKind, id)) cluster.stage({kOperationKind, id});
  }
}

Result<Operation> load_operation(const state::Cluster& cluster, const std::string& id) {
  HELIUM_ASSIGN(const state::Document found, cluster.state().find(kOperationKind, id));
  return decode_operation(found.body);
}

Result<std::vector<Operation>> open_operations(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<state::Document> markers,
                cluster.state().list(kOpenOperationKind, to_string(tenant)));
  std::vector<Operation> open;
  for (const state::Document& marker : markers) {
    // Without the cluster lock, the operation may have ended, or been removed with its tenant, since it was listed.
    Result<Operation> operation = load_operation(cluster, marker.id);
    if (!operation && operation.error().code != ErrorCode::kNotFound) return fail(operation.error());
    if (operation && operation->is_open()) open.push_back(std::move(*operation));
  }
  return open;
}

Status check_not_busy(const state::Cluster& cluster, const TenantId& tenant, const state::TimelineConfig* timeline) {
  HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant));
  return check_no_conflict({.tenant = tenant, .holds = {timeline ? timeline->branch.id : to_string(tenant)}}, open);
}

Status change_operation(state::Cluster& cluster, const Operation& operation,
                        const std::function<void(Operation&)>& change) {
  return cluster.update(operation.tenant, [&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(Operation stored, load_operation(cluster, operation.id));
    change(stored);
    stored.updated_at = state::unix_millis();
    stage_operation(cluster, stored);
    return {};
  });
}

}  // namespace helium::control
