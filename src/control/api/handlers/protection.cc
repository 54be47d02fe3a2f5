#include "control/api/handlers/protection.h"

#include "common/auth/scram.h"
#include "control/api/access/access.h"
#include "control/api/views.h"
#include "control/state/history_timelines.h"

namespace helium::api {
namespace {

// The words for a caller who is not an admin, in messages.
const char* caller_kind(const Call& call) { return call.key.project.empty() ? "a member" : "a project key"; }
std::string use_admin(const Call& call) { return call.key.project.empty() ? "Ask an admin" : "Use an owner key"; }

// Returns the protected branch that the timeline is, or is a snapshot or the history of. Null if there is none.
const state::TimelineConfig* protected_origin(state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
  const state::TimelineConfig& current = state::current_timeline_of(tenant, timeline);
  const state::TimelineConfig* origin =
      current.branch.is_snapshot() ? control::find_branch_by_id(tenant, current.branch.source_branch_id) : &current;
  return origin != nullptr && origin->branch.is_protected ? origin : nullptr;
}

// Checks a password against a verifier, because setting the same password again in SQL gives a different verifier. The
// number of iterations is bounded because SQL can choose it.
bool matches_verifier(const std::string& password, const std::string& text) {
  const std::optional<auth::ScramVerifier> verifier = auth::parse_verifier(text);
  return verifier && verifier->iterations <= 25 * auth::kScramIterations && auth::check_password(*verifier, password);
}

}  // namespace

void require_owner_if_protected(Call& call, const state::TimelineConfig& timeline) {
  if (is_project_admin(call)) return;
  if (const state::TimelineConfig* origin = protected_origin(call.project(), timeline))
    reject_request(
        control::kPermissionDenied,
        fmt::format("branch '{}' is protected, so {} cannot make this request", origin->branch_name, caller_kind(call)),
        use_admin(call) + ".");
}

void check_protected_target(Call& call, const Route& route) {
  const bool is_read_only = route.method == "GET" && route.permission == Permission::kNone;
  if (!call.path.contains("project") || is_read_only || route.permission == Permission::kAnyWriter) return;
  if (is_project_admin(call)) return;
  std::string id;
  for (const char* name : {"branch", "snapshot"}) {
    if (call.path.contains(name)) id = call.path.at(name);
  }
  if (call.path.contains("endpoint")) {
    const control::Endpoint endpoint =
        control::find_endpoint_by_id(call.cluster, call.path.at("endpoint")).value_or(control::Endpoint());
    if (endpoint.tenant == call.project().id) id = endpoint.branch_id;
  }
  if (id.empty()) return;
  if (const state::TimelineConfig* timeline = control::find_branch_by_id(call.project(), id))
    require_owner_if_protected(call, *timeline);
}

void check_may_copy(Call& call, const state::TimelineConfig& source, Lsn lsn) {
  if (is_project_admin(call)) return;
  state::TenantConfig& tenant = call.project();
  if (stored_settings(tenant.project)["settings"][kCopySetting] != false) return;
  for (const state::TimelineConfig* timeline_in_chain = &source; timeline_in_chain != nullptr;) {
    if (const state::TimelineConfig* origin = protected_origin(tenant, *timeline_in_chain)) {
      reject_request(control::kPermissionDenied,
                     fmt::format("branch '{}' is protected, and the project's setting {} is false, so {} "
                                 "cannot copy its data",
                                 origin->branch_name, kCopySetting, caller_kind(call)),
                     use_admin(call) + ".");
    }
    timeline_in_chain = timeline_in_chain->ancestor_id && lsn < timeline_in_chain->start_lsn
                            ? tenant.find_timeline(*timeline_in_chain->ancestor_id)
                            : nullptr;
  }
}

Status check_password_not_protected(Call& call, const std::string& name, const control::Role& role,
                                    const std::string& password) {
  if (is_project_admin(call)) return {};
  const state::TenantConfig& tenant = call.project();
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    if (!timeline.branch.is_protected) continue;
    HELIUM_ASSIGN(const control::Catalog catalog, control::load_catalog(call.cluster, timeline.id));
    // Compare verifiers regardless of the role's name, because a role that was renamed in SQL keeps its verifier.
    const auto has_password = [&](const auto& other) {
      return other.second.verifier == role.verifier ||
             (other.first == name && matches_verifier(password, other.second.verifier));
    };
    if (std::ranges::none_of(catalog.roles, has_password)) continue;
    return fail(control::kPermissionDenied,
                fmt::format("role '{}' has the same password on the protected branch '{}'", name, timeline.branch_name),
                use_admin(call) + ", or reset the password on this branch.");
  }
  return {};
}

}  // namespace helium::api
