// Copies a cluster's roles and databases, without their content.
//
// Restoring a schema and loading rows runs a tenant's functions, for example in check constraints and indexes. So that
// work is done by the ordinary role kLoaderRole, which is a member of all copied roles. None of them is a superuser or
// has access to the server, neither during the copy nor afterwards. That includes "cloud_admin", which is an ordinary
// role until finish_cluster() gives its name back to the superuser. The tenant's functions cannot use the loader's
// rights for anything but rows (compute/vfs/preload/postgres/roles/copy_loader.h).
//
// The sessions are those of superusers, and the statements run no code of a tenant. The functions append to `warnings`.

#pragma once

#include "compute/transfer/copy/copy_session.h"

namespace helium::transfer {

inline constexpr const char* kLoaderRole = "helium_copy_loader";
// All copied roles are members of this one. It may create objects in each schema, which a role needs to become an
// object's owner.
inline constexpr const char* kCreatorsRole = "helium_copy_creators";

// Creates the roles without passwords, their memberships, and the empty databases `names`.
Status create_roles_and_databases(CopySession& source, CopySession& target, int pg_version,
                                  const std::vector<std::string>& names, std::vector<std::string>& warnings);

// Removes the temporary roles' rights from the database of `target`. Call it when the database is complete.
Status finish_database(CopySession& target);

// Drops the temporary roles, and copies the attributes and settings of roles and databases. Call it last.
Status finish_cluster(CopySession& source, CopySession& target, int pg_version, std::vector<std::string>& warnings);

}  // namespace helium::transfer
