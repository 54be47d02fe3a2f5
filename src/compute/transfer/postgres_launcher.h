// PostgresLauncher starts the programs of one PostgreSQL installation for a copy, an upgrade or an import.
//
// These servers run a tenant's code, for example in index expressions and materialized views. So they start like an
// endpoint, with the hooks that restrict ordinary roles and with a fixed environment (agent::spawn_with_hooks()). The
// servers that initdb and pg_upgrade start inherit both. The hooks also refuse their connections through libpq.
//
// A program is killed when the thread that started it exits. Errors: kIo, and those of agent::open_library().

#pragma once

#include <filesystem>
#include <map>
#include <string>

#include "common/io/fd.h"
#include "common/process/spawn.h"

namespace helium::transfer {

class PostgresLauncher {
 public:
  // Call this before dropping root privileges, because PostgreSQL's user may lack access to Helium's directory.
  static Result<PostgresLauncher> open(std::filesystem::path bin_dir);

  // Starts the program whose name is options.argv[0], such as "initdb". The caller must reap the process.
  Result<pid_t> spawn(process::SpawnOptions options) const;

 private:
  PostgresLauncher(std::filesystem::path bin_dir, Fd library);

  std::filesystem::path bin_dir_;
  Fd library_;
};

// The settings with which the branch's endpoints preload libraries, by name. The control plane selects them.
using LibrarySettings = std::map<std::string, std::string>;

// Appends the settings to the postgresql.conf of a temporary cluster. If a library is preloaded, the server gets no
// background workers, because they would run the tenant's scheduled jobs and change the data.
Status add_library_settings(const std::filesystem::path& pgdata, const LibrarySettings& settings);

}  // namespace helium::transfer
