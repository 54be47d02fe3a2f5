// Where an import comes from. Each writes what is needed (backup_files.h) into the copy, and only reads its source.
// Progress goes to stderr. Errors: for the user. Threads: one.

#pragma once

#include "transfer/scratch_copy.h"

namespace helium::transfer {

// Asked as soon as the major version is known: nobody should wait for a copy that cannot be used.
using CheckVersion = std::function<Status(int pg_version)>;

// A data directory in which no server runs, or a plain backup.
Status copy_folder(const std::filesystem::path& folder, const CheckVersion& check_version, ScratchCopy& copy);

// One tar of a whole data directory; or pg_basebackup's tars, by their folder or by base.tar.
Status copy_tars(const std::filesystem::path& source, ScratchCopy& copy);
// One tar, compressed or not, to `place` (backup_files.h). Whether it had its end mark: PostgreSQL 14 sends none.
Result<bool> unpack_tar(const NextBytes& next, const std::string& place, ScratchCopy& copy);

// A base backup with its WAL, over one replication connection.
Status copy_server(const std::string& connection_string, const CheckVersion& check_version, ScratchCopy& copy);

}  // namespace helium::transfer
