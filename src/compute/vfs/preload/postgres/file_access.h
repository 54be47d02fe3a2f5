// Closes the ways in which PostgreSQL lets a role that is not a superuser use the server's files. They are open to the
// owner of a project, who has dblink, postgres_fdw, subscriptions and the REPLICATION attribute:
//
//   - A connection string can name files for libpq to read, write or load, or a Unix socket on which cloud_admin needs
//     no password. PostgreSQL checks for a password only after the login, whose options have taken effect by then.
//   - The output plugin of a replication slot can be any shared library on the machine.
//   - A base backup contains pg_control, from which the key of the auxiliary WAL messages is derived.
//
// The first two are hooks for functions of libpq and for dlopen(). A refusal raises PostgreSQL's ERROR. If
// HELIUM_VFS_NO_CONNECTIONS is set, as for the rehearsal of a merge, the hooks for libpq refuse every connection. They
// also do so in a server without the cache, which is the temporary one of a copy, an upgrade or an import.
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 fe-connect.c, dfmgr.c, logical.c, basebackup.c.

#pragma once

namespace helium::vfs {

// Call this before opendir(name). If HELIUM_VFS_SUPERUSER_BACKUPS is set, it refuses the base backup of a role that is
// not a superuser.
void check_may_back_up(const char* name);

}  // namespace helium::vfs
