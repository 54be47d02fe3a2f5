// Carries the owners of extensions across pg_upgrade, which gives all extensions to the bootstrap superuser. A
// project's owner could then neither update nor drop the extensions that it has created.
//
// The functions work on the cluster in the working directory, in single-user mode (single_user.h).

#pragma once

#include "compute/transfer/single_user.h"

namespace helium::transfer {

// Maps the name of a database to an SQL VALUES list of (extension name in hex digits, OID of its owner).
using ExtensionOwners = std::map<std::string, std::string>;

// Omits extensions that belong to a role which initdb has created.
Result<ExtensionOwners> read_extension_owners(const PostgresLauncher& postgres,
                                              const std::vector<std::string>& databases);

// Gives the extensions back to their owners. It relies on pg_upgrade keeping the OIDs of roles.
Status restore_extension_owners(const PostgresLauncher& postgres, const ExtensionOwners& owners);

}  // namespace helium::transfer
