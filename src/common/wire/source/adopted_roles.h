// Says what the roles of a source are called after adoption (docs/decisions/0093-adoption.md). The agent renames them,
// and the control plane needs the result before any compute has run.

#pragma once

#include <cstdint>

namespace helium::wire {

// The bootstrap superuser has this OID in every cluster. Adoption renames it to cloud_admin.
inline constexpr uint32_t kBootstrapSuperuserOid = 10;
// The OID of the *successor*, a new role that gets the name and the objects of the bootstrap superuser. PostgreSQL
// never gives this OID to a role, so it can be the same on all branches. It is stored in pg_authid.
inline constexpr uint32_t kSuccessorOid = 16383;
// A role whose name Helium reserves gets this prefix.
inline constexpr const char* kRenamedRolePrefix = "source_";

}  // namespace helium::wire
