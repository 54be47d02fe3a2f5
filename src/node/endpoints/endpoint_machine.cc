#include "node/endpoints/endpoint_machine.h"

#include <fmt/format.h>

namespace helium::node {
namespace {

EndpointSteps plan_start(const ObservedEndpoint& observed, const ComputeOrder& order) {
  using enum EndpointStep::Kind;
  if (observed.has_agent && !observed.saved.is_ended && observed.saved.start_number >= order.first_start) return {};
  const SavedAssignment next{order.start_number, false, order.registration};
  EndpointSteps steps;
  if (observed.has_agent) steps.push_back({kKill});
  if (observed.has_foreign_files) steps.push_back({kDiscardFiles});
  // The leader can end only a compute whose assignment is saved, because the node lists no other.
  steps.insert(steps.end(), {{kSaveCredentials}, {kSave, next}});
  if (!order.system_settings.empty()) steps.push_back({kRestoreSettings});
  steps.push_back({kLaunch, next});
  return steps;
}

EndpointSteps plan_end(const SavedAssignment& saved, const ComputeOrder& order) {
  using enum EndpointStep::Kind;
  // On a full disk, the removal of the files makes space for the last step.
  EndpointSteps steps{{order.removes_files ? kSaveIfPossible : kSave, {order.start_number, true, saved.registration}},
                      {kKill}};
  if (!order.retains_roles) steps.push_back({kRemoveRoles});
  if (order.removes_files)
    steps.insert(steps.end(), {{kDiscardFiles}, {kRemoveCredentials}, {kSave, {order.start_number}}});
  return steps;
}

EndpointSteps plan_update(SavedAssignment saved, const ComputeOrder& order) {
  using enum EndpointStep::Kind;
  EndpointSteps steps;
  if (saved.is_ended) return steps;
  if (!order.credentials.empty() && order.start_number == saved.start_number) steps.push_back({kSaveCredentials});
  if (!order.registration.empty() && std::exchange(saved.registration, order.registration) != order.registration)
    steps.push_back({kSave, saved});
  if (order.action == ComputeAction::kThaw) steps.push_back({kThaw, saved});
  return steps;
}

}  // namespace

Result<EndpointSteps> plan_order(const ObservedEndpoint& observed, const ComputeOrder& order) {
  const bool is_start = order.action == ComputeAction::kStart;
  if (order.start_number < observed.saved.start_number ||
      (is_start && order.start_number == observed.saved.start_number))
    return fail(ErrorCode::kExists,
                fmt::format("the order {} endpoint '{}' is outdated", is_start ? "to start" : "for", order.name),
                "Try again.");
  switch (order.action) {
    case ComputeAction::kStart: return plan_start(observed, order);
    case ComputeAction::kEnd: return plan_end(observed.saved, order);
    case ComputeAction::kStop: return EndpointSteps{{EndpointStep::Kind::kSignal}};
    default: return plan_update(observed.saved, order);
  }
}

Result<EndpointSteps> plan_wake(const ObservedEndpoint& observed, const std::string& name) {
  if (observed.saved.is_ended)
    return fail(ErrorCode::kNotFound, fmt::format("endpoint '{}' is not assigned to this node", name));
  // Two launches with one start number must never run together, because they would share the cache and their terms.
  if (observed.has_agent) return EndpointSteps();
  if (observed.has_other_primary)
    return fail(ErrorCode::kExists, fmt::format("the branch of endpoint '{}' has another primary", name));
  return EndpointSteps{{EndpointStep::Kind::kLaunch, observed.saved}};
}

}  // namespace helium::node
