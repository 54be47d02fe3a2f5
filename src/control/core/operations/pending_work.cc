#include "control/core/operations/pending_work.h"

#include <span>

#include "control/core/catalog/catalog.h"
#include "control/core/operations/operation_store.h"

namespace helium::control {
namespace {

std::span<const Step> remaining_steps(const Operation& operation) {
  return std::span(operation.steps).subspan(std::min(operation.next_step, operation.steps.size()));
}

void add_changed_name(const Step& step, PendingWork::Names& names) {
  const Result<CatalogChange> change = decode_change(step.input);
  if (!change) return;
  if (change->puts_role()) names.roles.push_back(change->name);
  if (change->op == "put_database") names.databases.push_back(change->name);
  if (change->op == "rename_database") names.databases.push_back(change->new_name);
}

}  // namespace

std::vector<Endpoint> pending_endpoints(const Operation& operation) {
  std::vector<Endpoint> endpoints;
  for (const Step& step : remaining_steps(operation)) {
    if (step.kind != StepKind::kPutEndpoint) continue;
    if (Result<Endpoint> endpoint = state::decode_endpoint(step.input)) endpoints.push_back(std::move(*endpoint));
  }
  return endpoints;
}

Result<PendingWork> load_pending_work(const state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<Operation> open, open_operations(cluster, tenant));
  PendingWork work;
  for (const Operation& operation : open) {
    for (Endpoint& endpoint : pending_endpoints(operation)) work.endpoints.push_back(std::move(endpoint));
    for (const Step& step : remaining_steps(operation)) {
      // A branch that is refreshed serves its clients until the copy is complete.
      if (step.kind == StepKind::kCopy && !step.other.is_valid()) break;
      if (step.kind == StepKind::kChangeCatalog) add_changed_name(step, work.names[operation.branch_id]);
      if (step.kind == StepKind::kSwap) work.replaced.insert({step.timeline, step.other});
    }
  }
  return work;
}

}  // namespace helium::control
