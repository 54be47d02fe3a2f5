// The names in a project template. The pageserver prepares the template, and the agent of a project's first primary
// gives its database and role the names that the user asked for. These values are stored in projects.
// docs/decisions/0066-project-templates.md explains the design.

#pragma once

namespace helium {

inline constexpr const char* kTemplateDatabase = "neondb";
inline constexpr const char* kTemplateOwner = "neondb_owner";  // The role has no password.
// The value of cloud_admin's setting helium.last_first_start until a first start replaces it.
inline constexpr const char* kTemplateFirstStart = "template";

}  // namespace helium
