#include "control/features/people/invitations.h"

#include <algorithm>

#include "common/base/text/fields.h"
#include "control/core/operations/operation_store.h"
#include "control/features/people/records.h"

namespace helium::people {

HELIUM_FIELDS(Invitation, id, email, organization, role, invited_by, invited_by_key, created_at, expires_at)

namespace {

constexpr const char* kInvitationKind = "invitation";
constexpr size_t kInvitationsPerOrganization = 500;

bool can_be_accepted(const state::Cluster& cluster, const Invitation& invitation) {
  if (state::unix_millis() >= invitation.expires_at || !find_organization(cluster, invitation.organization))
    return false;
  return is_admin(cluster, {invitation.invited_by, invitation.invited_by_key}, invitation.organization);
}

}  // namespace

Result<std::string> create_invitation(const state::Cluster& cluster, Invitation& invitation) {
  HELIUM_ASSIGN(invitation.email, normalize_email(invitation.email));
  const std::string secret = random_secret();
  invitation.id = control::uuid_from_seed(secret);
  invitation.created_at = state::unix_millis();
  invitation.expires_at = invitation.created_at + 7 * kDayMs;
  HELIUM_TRY(cluster.state().remove_below(kInvitationKind, "expires_at", invitation.created_at));
  HELIUM_ASSIGN(const auto all, load_all<Invitation>(cluster, kInvitationKind));
  std::vector<state::Document> changes{{kInvitationKind, invitation.id, "", json_text(invitation)}};
  size_t others = 0;
  for (const Invitation& each : all) {
    if (each.organization != invitation.organization) continue;
    if (each.email == invitation.email)
      changes.push_back({kInvitationKind, each.id});
    else
      ++others;
  }
  if (others >= kInvitationsPerOrganization)
    return fail(kNotAllowed,
                fmt::format("the organization has reached its limit of {} invitations", kInvitationsPerOrganization));
  HELIUM_TRY(cluster.state().put(changes));
  return secret;
}

Result<std::vector<Invitation>> list_invitations(const state::Cluster& cluster) {
  HELIUM_ASSIGN(std::vector<Invitation> valid, load_all<Invitation>(cluster, kInvitationKind));
  std::erase_if(valid, [&](const Invitation& each) { return !can_be_accepted(cluster, each); });
  std::ranges::sort(valid, {}, &Invitation::created_at);
  return valid;
}

Result<Invitation> find_invitation(const state::Cluster& cluster, const std::string& secret) {
  HELIUM_ASSIGN(Invitation invitation,
                control::load_document<Invitation>(cluster, kInvitationKind, control::uuid_from_seed(secret)));
  if (can_be_accepted(cluster, invitation)) return invitation;
  return fail(kUnauthenticated, "this invitation was already used, was withdrawn or has expired",
              "Ask an admin for a new one.");
}

Status remove_invitation(const state::Cluster& cluster, const std::string& id) {
  return cluster.state().put({{kInvitationKind, id}});
}

state::Document apply_invitation(const Invitation& invitation, User& user) {
  Role& role = user.roles.emplace(invitation.organization, invitation.role).first->second;
  role = std::max(role, invitation.role);
  return {kInvitationKind, invitation.id};
}

Result<User> accept_invitation(const state::Cluster& cluster, const std::string& secret, User user, bool is_new) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_ASSIGN(const Invitation invitation, find_invitation(cluster, secret));
  if (is_new) {
    HELIUM_ASSIGN(const std::optional<User> other, find_password_user(cluster, user.email));
    if (other) return fail(kObjectConflict, "a user with this email address already exists");
  } else {
    HELIUM_ASSIGN(user, load_user(cluster, std::string(user.id)));
  }
  const state::Document removal = apply_invitation(invitation, user);
  HELIUM_TRY(cluster.state().put({removal, user_document(user)}));
  return user;
}

}  // namespace helium::people
