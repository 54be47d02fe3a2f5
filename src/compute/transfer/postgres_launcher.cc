#include "compute/transfer/postgres_launcher.h"

#include <utility>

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

}  // namespace helium::transfer
