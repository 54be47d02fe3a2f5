#include "control/api/handlers/protection.h"

#include "common/auth/scram.h"
#include "control/api/access/authorize.h"

namespace helium::api {
namespace {

// Checks a password against a verifier, because setting the same password again in SQL gives a different verifier. The
// number of iterations is bounded because SQL can choose it.
bool matches_verifier(const std::string& password, const std::string& text) {
  const std::optional<auth::ScramVerifier> verifier = auth::parse_verifier(text);
  return verifier && verifier->iterations <= 25 * auth::kScramIterations && auth::check_password(*verifier, password);
}

}  // namespace

Status check_password_not_protected(Call& call, const std::string& name, const control::Role& role,
                                    const std::string& password) {
  if (is_authorized(call, Permission::kAllProjects)) return {};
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
    return fail(kPermissionDenied,
                fmt::format("role '{}' has the same password on the protected branch '{}'", name, timeline.branch_name),
                advice_for_non_admin(!call.key.project.empty()) + ", or reset the password on this branch.");
  }
  return {};
}

}  // namespace helium::api
