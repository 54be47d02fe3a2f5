// Runs the stock initdb as an unprivileged user, and caches the new cluster for later timelines of the same kind.
//
// PostgreSQL refuses to run as root. The daemon has already given up root, and other callers, such as tests, run initdb
// as PostgreSQL's user (common/io/privileges.h). initdb runs in a temporary directory under /tmp, because it needs an
// absolute path, and the parents of the pageserver's data directory may be inaccessible.
//
// The result is copied to <cache_dir>/<key>/, synced, and published by a rename, so a crash never leaves a partial
// cluster there. The key consists of initdb's full version, the superuser, the encoding, the locale, the checksum
// setting and the content.
//
// Returns kNotFound if `bin_dir` has no initdb, and kIo with initdb's last output if it fails. Thread safe. Only one
// initdb runs at a time.

#pragma once

#include <filesystem>
#include <string>

#include "common/base/result.h"
#include "pageserver/ingest/cluster_image.h"

namespace helium::pageserver {

// Returns whether this version's initdb enables data checksums by default.
constexpr bool has_checksums_by_default(int pg_version) { return pg_version >= 18; }

struct InitdbSpec {
  std::filesystem::path bin_dir;
  int pg_version = 0;
  bool data_checksums = false;
  bool has_project_database = false;  // Adds the database and the role of common/base/project_template.h.
};

// Returns a fresh cluster with superuser cloud_admin, encoding UTF8 and locale C.UTF-8. No role has a password.
Result<ClusterImage> cached_initdb(const std::filesystem::path& cache_dir, const InitdbSpec& spec);

}  // namespace helium::pageserver
