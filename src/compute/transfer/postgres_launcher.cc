#include "compute/transfer/postgres_launcher.h"

#include <utility>

#include "common/io/durable_file.h"
#include "common/pg/files/system_settings.h"
#include "compute/agent/postgres/postgres_process.h"

namespace helium::transfer {

PostgresLauncher::PostgresLauncher(std::filesystem::path bin_dir, Fd library)
    : bin_dir_(std::move(bin_dir)), library_(std::move(library)) {}

Result<PostgresLauncher> PostgresLauncher::open(std::filesystem::path bin_dir) {
  HELIUM_ASSIGN(Fd library, agent::open_library());
  return PostgresLauncher(std::move(bin_dir), std::move(library));
}

Result<pid_t> PostgresLauncher::spawn(process::SpawnOptions options) const {
  options.argv.at(0) = (bin_dir_ / options.argv.at(0)).string();
  return agent::spawn_with_hooks(std::move(options), library_.get());
}

Status add_library_settings(const std::filesystem::path& pgdata, const LibrarySettings& settings) {
  HELIUM_ASSIGN(std::string text, read_text_file(pgdata / "postgresql.conf"));
  for (const auto& [name, value] : settings) text += "\n" + name + " = " + pg::quote_setting(value);
  if (const auto found = settings.find("shared_preload_libraries"); found != settings.end() && !found->second.empty()) {
    // The result must not contain the texts of the statements that built it. Those of pg_upgrade have passwords.
    text += "\nmax_worker_processes = 0\npg_stat_statements.track = none\npg_stat_statements.save = off";
  }
  return write_durable(pgdata / "postgresql.conf", as_bytes(text + "\n"));
}

}  // namespace helium::transfer
