#include "control/api/handlers/protection.h"

#include "common/auth/scram.h"
#include "control/api/views.h"

namespace helium::control_api {
namespace {

bool is_project_key(const Call& call) { return !call.key.project.empty(); }

// Returns the protected branch that the timeline is, or is a snapshot of. Null if there is none.
const TimelineConfig* protected_origin(TenantConfig& tenant, const TimelineConfig& timeline) {
  const TimelineConfig* origin =
      timeline.branch.is_snapshot() ? timeline_of(tenant, timeline.branch.meant_to_replace) : &timeline;
  return origin != nullptr && origin->branch.is_protected ? origin : nullptr;
}

// Checks a password against a verifier, because setting the same password again in SQL gives a different verifier. The
// number of iterations is bounded because SQL can choose it.
bool matches_verifier(const std::string& password, const std::string& text) {
  const std::optional<auth::ScramVerifier> verifier = auth::parse_verifier(text);
  return verifier && verifier->iterations <= 25 * auth::kScramIterations && auth::check_password(*verifier, password);
}

}  // namespace

void require_owner_if_protected(Call& call, const TimelineConfig& timeline) {
  if (!is_project_key(call)) return;
  if (const TimelineConfig* origin = protected_origin(call.project(), timeline))
    refuse(kForbidden, fmt::format("branch '{}' is protected, so a project key cannot make this request", origin->branch_name),
           "Use an owner key.");
}

void check_protected_target(Call& call, const Route& route) {
  const bool only_lists = route.method == "GET" && route.needs == Needs::kNothing;
  if (!is_project_key(call) || only_lists || route.needs == Needs::kAnyWriter) return;
  std::string id;
  for (const char* name : {"branch", "snapshot"}) {
    if (call.path.contains(name)) id = call.path.at(name);
  }
  if (call.path.contains("endpoint")) {
    const Endpoint endpoint = find_endpoint_by_id(call.cluster, call.path.at("endpoint")).value_or(Endpoint());
    if (endpoint.tenant == call.project().id) id = endpoint.branch_id;
  }
  if (id.empty()) return;
  if (const TimelineConfig* timeline = timeline_of(call.project(), id)) require_owner_if_protected(call, *timeline);
}

void check_may_copy(Call& call, const TimelineConfig& source, Lsn lsn) {
  if (!is_project_key(call)) return;
  TenantConfig& tenant = call.project();
  if (stored_settings(tenant.project)["settings"][kCopySetting] != false) return;
  for (const TimelineConfig* at = &source; at != nullptr;) {
    if (const TimelineConfig* origin = protected_origin(tenant, *at)) {
      refuse(kForbidden,
             fmt::format("branch '{}' is protected, and the project's setting {} is false, so a project key "
                         "cannot copy its data",
                         origin->branch_name, kCopySetting),
             "Use an owner key.");
    }
    at = at->ancestor_id && lsn < at->start_lsn ? tenant.find_timeline(*at->ancestor_id) : nullptr;
  }
}

Status check_password_not_protected(Call& call, const std::string& name, const Role& role,
                                    const std::string& password) {
  if (!is_project_key(call)) return {};
  const TenantConfig& tenant = call.project();
  for (const TimelineConfig& timeline : tenant.timelines) {
    if (!timeline.branch.is_protected) continue;
    HELIUM_ASSIGN(const Catalog catalog, load_catalog(call.cluster, timeline.id));
    const auto has_password = [&](const auto& other) {  // a role that SQL has renamed keeps its verifier
      return other.second.verifier == role.verifier ||
             (other.first == name && matches_verifier(password, other.second.verifier));
    };
    if (std::ranges::none_of(catalog.roles, has_password)) continue;
    return fail(kForbidden,
                fmt::format("role '{}' has the same password on the protected branch '{}'", name, timeline.branch_name),
                "Use an owner key, or reset the password on this branch.");
  }
  return {};
}

}  // namespace helium::control_api
