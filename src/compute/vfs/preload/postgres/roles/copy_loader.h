// Keeps a tenant's code from using the rights of the role that builds a schema-only or anonymized copy.
//
// That role is a member of all copied roles (compute/transfer/copy/copy_roles.h), and it runs the tenant's functions,
// for example in check constraints. In its sessions, a function can therefore only read and write rows. It cannot run a
// utility statement, such as GRANT or CREATE. It also cannot change a setting, because role, search_path or
// standard_conforming_strings would change the meaning of the statements that follow. Settings are allowed in
// security-restricted operations, such as REFRESH MATERIALIZED VIEW, at whose end PostgreSQL restores them.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 utility.h, objectaccess.h, miscinit.c.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster of a server without the cache. It applies to all sessions of ordinary roles there.
void restrict_copy_loader();

}  // namespace helium::vfs
