// Converts a user into the API's JSON.
#pragma once

namespace helium::api {

// Lists the user's role in each of `organizations` in which the user has one.
inline json user_view(const people::User& user, const std::vector<people::Organization>& organizations) {
  json view{{"id", user.id},
            {"email", user.email},
            {"name", user.name},
            {"is_operator", user.is_operator},
            {"is_sso", user.is_sso()},
            {"has_password", !user.password_hash.empty()},
            {"created_at", rfc3339(user.created_at)},
            {"organizations", json::array()}};
  if (user.signed_in_at != 0) view["last_sign_in_at"] = rfc3339(user.signed_in_at);
  for (const people::Organization& each : organizations) {
    if (const std::optional<people::Role> role = user.role_in(each.id))
      view["organizations"].push_back({{"id", each.id}, {"name", each.name}, {"role", *role}});
  }
  return view;
}

}  // namespace helium::api
