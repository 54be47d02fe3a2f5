// LocalFiles creates the data directory and the settings of one run, from the timeline's state at the run's start LSN.
//
// Ownership: it keeps the file descriptors open that PostgreSQL inherits.
// Errors: those of data_directory.h, settings.h and the pageserver.
// Threads: begin() and write() run on one thread. After that, any thread may call the other methods.

#pragma once

#include <string>

#include "common/base/result.h"
#include "compute/agent/postgres/bootstrap_files.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/saved_state/saved_settings.h"
#include "compute/agent/pages/page_client.h"
#include "compute/agent/postgres/postgres_process.h"
#include "compute/agent/standby/recovery_files.h"
#include "compute/agent/postgres/shared_memory_dir.h"
#include "compute/vfs/cache_server.h"

namespace helium::agent {

class LocalFiles {
 public:
  explicit LocalFiles(const EndpointSpec& spec) : spec_(spec) {}

  // Does the preparation that needs no storage server: it loads the ALTER SYSTEM settings, predicts PostgreSQL's
  // arguments and writes pg_hba.conf. Afterwards any thread may call predicted_command(). The prediction is right
  // unless the timeline's state forces a setting to be raised, for example max_prepared_transactions.
  Status begin();
  // Fills the empty pgdata, and registers the directories and SLRU segments with the cache.
  Status write(const wire::BootstrapReply& bootstrap, const std::optional<RecoveryStart>& recovery, PageClient& client,
               vfs::CacheServer& cache);

  // These two methods add the arguments, environment and descriptors to a `command` that names only the postgres
  // binary, the preloaded library and the log. predicted_command() uses the arguments that begin() predicted, and
  // command() uses the final ones.
  PostgresCommand predicted_command(PostgresCommand command, const vfs::CacheServer& cache) const {
    return complete_command(std::move(command), predicted_arguments_, cache);
  }
  PostgresCommand command(PostgresCommand command, const vfs::CacheServer& cache) const {
    return complete_command(std::move(command), settings_.command_line, cache);
  }
  const pg::SyntheticCheckpoint& checkpoint() const { return checkpoint_; }
  const pg::ServerLimits& limits() const { return settings_.limits; }
  const FileRequirements& requirements() const { return requirements_; }
  // Returns the key that authenticates the agent's own messages in WAL (common/pg/files/auxiliary_file.h).
  const Sha256::Digest& message_key() const { return message_key_; }
  const PgSettings& settings() const { return settings_; }
  bool is_branch() const { return is_branch_; }
  // The spec can be older than the timeline. The marker for subscriptions also records the end of an adoption.
  bool needs_adoption() const { return spec_.adoption && !requirements_.owns_subscriptions; }
  // Returns the ALTER SYSTEM settings that this run uses, and those that it had to leave out.
  const SavedSettings& saved_settings() const { return saved_settings_; }

 private:
  SettingsInput endpoint_settings() const;
  Result<SettingsInput> settings_input(const wire::BootstrapReply& bootstrap) const;
  PostgresCommand complete_command(PostgresCommand command, const std::vector<std::string>& arguments,
                                   const vfs::CacheServer& cache) const;

  const EndpointSpec& spec_;
  SavedSettings saved_settings_;
  std::vector<std::string> predicted_arguments_;
  FileRequirements requirements_;
  PgSettings settings_;
  pg::SyntheticCheckpoint checkpoint_;
  Sha256::Digest message_key_{};
  bool is_branch_ = false;
  Fd pgdata_;
  Fd hba_;  // the endpoint's pg_hba.conf
  SharedMemoryDir segments_;
};

}  // namespace helium::agent
