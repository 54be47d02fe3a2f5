// Manages the local files of tablespaces.
//
// The directory that a user gives as LOCATION is never read or written, because it belongs to one machine, storage does
// not have it, and computes of several branches would share it. Instead, a tablespace is stored in the cache directory:
//
//   cache/tablespaces/OID/            files other than blocks: PG_15_…/5/PG_VERSION, PG_15_…/pgsql_tmp/…
//   cache/tablespaces/OID.location    a symbolic link that only stores the text of LOCATION and is never followed
//   cache/pg_tblspc/OID/PG_/5/…       relation files
//   pgdata/pg_tblspc/OID              a symbolic link to cache/tablespaces/OID, which PostgreSQL follows
//
// A tablespace without a location (allow_in_place_tablespaces) is a plain directory pgdata/pg_tblspc/OID.
//
// These functions run both in the agent and inside PostgreSQL, so they use neither the heap nor exceptions.
// Errors: They return -1 and set errno.
// Threads: Thread-safe. Processes that create tablespaces concurrently wait for each other.
// Source: PostgreSQL 15 tablespace.c (create_tablespace_directories, destroy_tablespace_directories).

#pragma once

#include <cstddef>
#include <cstdint>

namespace helium::vfs {

// Creates the tablespace's directory (with `version_dir` in it, unless that is null), records the location, and
// creates the link at `link_path`. Fails with EEXIST if the link exists or another tablespace has this location.
int make_tablespace(int cache_fd, uint32_t oid, const char* location, const char* version_dir, const char* link_path);
// Removes what make_tablespace() created in the cache directory. Directories are removed only if they are empty. For an
// in-place tablespace, removes the directories that held its relation files.
void remove_tablespace_files(int cache_fd, uint32_t oid);
// Reads the path that CREATE TABLESPACE gave as LOCATION. Like readlink(), it stores at most `size` bytes without a
// terminating zero, and returns their number.
long tablespace_location(int cache_fd, uint32_t oid, char* buffer, size_t size);
// Returns the OID of the tablespace with exactly this location, or 0 if there is none.
uint32_t find_tablespace_by_location(int cache_fd, const char* location, size_t size);

// Creates cache/pg_tblspc/OID/PG_/DB or cache/base/DB, including the parent directories.
int make_cache_dir(int cache_fd, uint32_t spcnode, uint32_t dbnode, unsigned mode);

// Returns the last component of an absolute path if it has the form "PG_<major version>_<catalog version>", or else
// null.
const char* version_dir_of(const char* path);

}  // namespace helium::vfs
