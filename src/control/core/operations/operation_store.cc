#include "control/core/operations/operation_store.h"

#include "common/base/sha256.h"
#include "control/core/documents.h"
#include "control/core/webhooks/events.h"
#include "common/base/text/json.h"

namespace helium::control {

void to_json(nlohmann::json& out, const Step& step) {
  out["kind"] = step_name(step.kind);
  if (step.timeline.is_valid()) out["timeline"] = to_string(step.timeline);
  if (step.other.is_valid()) out["other"] = to_string(step.other);
  if (!step.endpoint.empty()) out["endpoint"] = step.endpoint;
  if (!step.input.empty()) out["input"] = step.input;
}

void from_json(const nlohmann::json& in, Step& step) {
  const auto name = in.at("kind").get<std::string>();
  for (step.kind = {}; step_name(step.kind) != name; step.kind = StepKind(static_cast<int>(step.kind) + 1)) {
    if (step.kind == StepKind::kCopy)
      throw std::runtime_error("unknown step kind, probably written by a newer release of Helium");
  }
  if (in.contains("timeline")) step.timeline = parse_timeline_id(in.value("timeline", "")).value();
  if (in.contains("other")) step.other = parse_timeline_id(in.value("other", "")).value();
  step.endpoint = in.value("endpoint", "");
  step.input = in.value("input", "");
}

// An Operation with its tenant id as a string, for JSON serialization.
struct StoredOperation : Operation {
  std::string tenant_id;
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(StoredOperation, id, action, tenant_id, branch_id, endpoint_id, request_digest,
                                   holds, shares, steps, next_step, failures, has_failed, error.code, error.message,
                                   created_at, updated_at)

std::string encode_operation(const Operation& operation) {
  nlohmann::json out = StoredOperation{operation, to_string(operation.tenant)};
  if (!operation.is_open()) out["ended_at"] = operation.updated_at;
  if (!operation.error.detail.empty()) out["error.detail"] = operation.error.detail;
  if (!operation.error.hint.empty()) out["error.hint"] = operation.error.hint;
  if (operation.is_command) out["is_command"] = true;
  if (!operation.progress.empty()) out["progress"] = operation.progress;
  if (!operation.warnings.empty()) out["warnings"] = operation.warnings;
  return json_text(out);
}

Result<Operation> decode_operation(std::string_view text) {
  HELIUM_ASSIGN(StoredOperation stored, decode_document<StoredOperation>(kOperationKind, text));
  HELIUM_ASSIGN(stored.tenant, parse_tenant_id(stored.tenant_id));
  const nlohmann::json fields = try_parse_json(text);
  const auto read_optional = [&](const char* key, std::string& value) {
    if (const auto found = fields.find(key); found != fields.end() && found->is_string()) found->get_to(value);
  };
  read_optional("error.detail", stored.error.detail);
  read_optional("error.hint", stored.error.hint);
  read_optional("progress", stored.progress);
  if (const auto warnings = fields.find("warnings"); warnings != fields.end()) {
    for (const nlohmann::json& each : *warnings) {
      if (each.is_string()) stored.warnings.push_back(each.get<std::string>());
    }
  }
  stored.is_command = fields.contains("is_command");
  return Operation(std::move(stored));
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
  if (operation.has_failed) stage_failure_event(cluster, operation);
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
  Status status =
      check_no_conflict({.tenant = tenant, .holds = {timeline ? timeline->branch.id : to_string(tenant)}}, open);
  // Replace the hint with one for the operator, because only CLI commands call this function, not the tenants' API.
  if (!status)
    status.error().hint = "Try again when it has finished. If helium_control is not running, run 'helium start'.";
  return status;
}

}  // namespace helium::control
