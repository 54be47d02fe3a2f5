// Stores invitations. Whoever has an invitation's secret can take its role once, within 7 days. Helium sends no mail.
#pragma once

#include "control/features/people/users.h"

namespace helium::people {

struct Invitation {
  std::string id;  // A UUID that is derived from the secret.
  std::string email, organization;
  Role role = Role::kViewer;
  // The id of the inviting user, or empty. The invitation is valid only while that user is an admin.
  std::string invited_by;
  int64_t invited_by_key = 0;  // The id of the inviting API key, or 0. The invitation ends with that key.
  state::UnixMillis created_at = 0, expires_at = 0;
};

// Stores the invitation, and returns its secret. Sets the id and the times, and normalizes the address. It replaces an
// earlier invitation of that address to that organization.
Result<std::string> create_invitation(const state::Cluster& cluster, Invitation& invitation);
// Returns the invitations that can still be accepted.
Result<std::vector<Invitation>> list_invitations(const state::Cluster& cluster);
Result<Invitation> find_invitation(const state::Cluster& cluster,
                                   const std::string& secret);  // Errors: kUnauthenticated.
Status remove_invitation(const state::Cluster& cluster, const std::string& id);

// Uses up the invitation and gives its role to `user`, who keeps a higher role. Stores `user` if `is_new` is set. Takes
// the cluster lock. Errors: kUnauthenticated, and kObjectConflict if the address of a new user is taken.
Result<User> accept_invitation(const state::Cluster& cluster, const std::string& secret, User user, bool is_new);
// Gives the role to `user`, and returns the document that removes the invitation. Stores nothing.
state::Document apply_invitation(const Invitation& invitation, User& user);

}  // namespace helium::people
