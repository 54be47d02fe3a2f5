#include "compute/agent/postgres/local_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <ctime>

#include "compute/agent/saved_state/auxiliary_files.h"
#include "common/io/durable_file.h"
#include "common/pg/cache_state_files.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "common/wire/proxy_link.h"

namespace helium::agent {
namespace {

// Fetches the timeline's files in batches, because together they may not fit in memory. Only a primary restores
// auxiliary files.
Result<FileRequirements> fetch_files(PageClient& client, Lsn lsn, const EndpointSpec& spec) {
  BootstrapFiles files(kPgdata);
  Bytes cursor;
  do {
    Result<wire::BootstrapFilesReply> batch =
        client.call<wire::BootstrapFilesReply>(wire::BootstrapFilesRequest{0, lsn, cursor});
    if (!batch)
      return fail(std::move(batch).error().context(fmt::format("get the files of the timeline at {}", to_string(lsn))));
    for (const wire::BootstrapPiece& piece : batch->pieces) {
      if (spec.mode != EndpointMode::kPrimary && pg::auxiliary_kind(piece.path) != pg::AuxiliaryKind::kNone) {
        // Unless it prewarms, a read-only compute needs only the two-phase files. The pageserver sends them before any
        // auxiliary file, so all of them have arrived.
        if (!spec.warm_start.prewarms) return files.finish();
        if (piece.path != pg::kHotBlocksFile) continue;
      }
      HELIUM_TRY(files.add(piece));
    }
    if (!batch->next.empty() && !std::ranges::lexicographical_compare(cursor, batch->next))
      return fail(ErrorCode::kCorrupt, "the pageserver's cursor did not advance while listing the timeline's files");
    cursor = std::move(batch->next);
  } while (!cursor.empty());
  return files.finish();
}

// Creates the tablespace links and registers the database directories with the cache. It must run before the data
// directory is written, because database directories are created through these links.
Status make_tablespaces(const wire::BootstrapReply& bootstrap, vfs::CacheServer& cache) {
  HELIUM_ASSIGN(const auto tablespaces, tablespaces_of(bootstrap));
  for (const Tablespace& tablespace : tablespaces) {
    HELIUM_TRY(cache.add_tablespace(tablespace.oid, tablespace.location));
  }
  for (const std::string& dir : bootstrap.dirs) HELIUM_TRY(cache.add_database_dir(dir));
  return {};
}

}  // namespace

SettingsInput LocalFiles::endpoint_settings() const {
  SettingsInput input;
  input.mode = spec_.mode;
  input.user = spec_.settings;
  input.saved = saved_settings_.settings;
  input.pg_version = spec_.pg_version;
  input.pg_address = spec_.pg_address;
  input.suspend_timeout_seconds = spec_.suspend_timeout_seconds;
  input.preloads_statistics = has_statistics_library(spec_.pg_bin_dir);
  return input;
}

Status LocalFiles::begin() {
  HELIUM_ASSIGN(saved_settings_, load_saved_settings("."));
  HELIUM_ASSIGN(const PgSettings predicted, make_settings(endpoint_settings()));
  predicted_arguments_ = predicted.command_line;
  HELIUM_ASSIGN(pgdata_, open_file(kPgdata, O_RDONLY | O_DIRECTORY));
  HELIUM_ASSIGN(hba_, write_endpoint_hba(".", spec_.trusts_proxy));
  return {};
}

Result<SettingsInput> LocalFiles::settings_input(const wire::BootstrapReply& bootstrap) const {
  SettingsInput input = endpoint_settings();
  HELIUM_ASSIGN(const uint64_t free_bytes, free_disk_bytes("."));
  input.max_wal_bytes = vfs::max_wal_size_for(free_bytes);
  HELIUM_ASSIGN(input.minimums.replication_origins, count_replication_origins(bootstrap));
  input.minimums.prepared_transactions = requirements_.prepared_transactions;
  input.minimums.replication_slots = requirements_.slots;
  input.minimums.logical_decoding = requirements_.logical;
  return input;
}

Status LocalFiles::write(const wire::BootstrapReply& bootstrap, const std::optional<RecoveryStart>& recovery,
                         PageClient& client, vfs::CacheServer& cache) {
  const int64_t now = static_cast<int64_t>(::time(nullptr));
  HELIUM_ASSIGN(requirements_, fetch_files(client, bootstrap.lsn, spec_));
  HELIUM_ASSIGN(SettingsInput input, settings_input(bootstrap));
  if (recovery) input.minimums.primary_limits = recovery->limits;
  HELIUM_ASSIGN(settings_, make_settings(input));
  checkpoint_ = make_start_checkpoint(bootstrap, settings_, now);
  HELIUM_TRY(make_tablespaces(bootstrap, cache));
  HELIUM_TRY(write_data_directory(kPgdata, {bootstrap, checkpoint_, settings_, now}));
  if (recovery) HELIUM_TRY(write_recovery_files(kPgdata, bootstrap, *recovery));
  for (const wire::SlruSize& slru : bootstrap.slru_segments)
    HELIUM_TRY(cache.add_slru_segment(slru.segment, slru.npages));
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(bootstrap.control_file, spec_.pg_version));
  is_branch_ = bootstrap.is_branch;
  message_key_ = auxiliary_key(control, spec_.timeline.timeline);
  if (!recovery) cache.set_auxiliary_key(message_key_);
  // Removes the socket lock file that a killed PostgreSQL leaves. The pid in it may belong to another process by now.
  ::unlink(fmt::format("{}/{}.lock", wire::kSocketDir, wire::postgres_socket(spec_.pg_address.port)).c_str());
  return {};
}

PostgresCommand LocalFiles::complete_command(PostgresCommand command, const std::vector<std::string>& arguments,
                                             const vfs::CacheServer& cache) const {
  command.arguments = arguments;
  command.environment = cache.child_environment();
  // Sets the default host, so that dblink and postgres_fdw connect over TCP. They must not use the Unix socket, which
  // may require no password because it is meant only for the agent and the proxy. PGPORT is not set, because it would
  // apply to connections to other hosts too.
  command.environment.push_back("PGHOST=" + spec_.host);
  if (spec_.mode != EndpointMode::kPrimary) command.environment.push_back("HELIUM_VFS_READ_ONLY=1");
  command.environment.push_back(fmt::format("HELIUM_VFS_EXTENSIONS={}", fmt::join(spec_.extensions, ",")));
  if (spec_.owner_rights.replication) command.environment.push_back("HELIUM_VFS_SUPERUSER_BACKUPS=1");
  // Make the kernel's OOM killer prefer PostgreSQL's child processes to the agent, which restarts them, and to storage.
  if (!spec_.memory_limit_file.empty()) {
    command.environment.push_back("PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj");
    command.environment.push_back("PG_OOM_ADJUST_VALUE=1000");
  }
  // The rehearsal of a merge has this setting. Unlike a setting, the environment is out of the reach of SQL.
  if (const auto found = spec_.settings.find("helium.outgoing_connections");
      found != spec_.settings.end() && found->second == "off")
    command.environment.push_back("HELIUM_VFS_NO_CONNECTIONS=1");
  command.inherited_fds = cache.inherited_fds();
  command.inherited_fds.push_back(hba_.get());
  command.arguments.insert(command.arguments.end(), {"-c", fmt::format("hba_file=/proc/self/fd/{}", hba_.get())});
  if (segments_.fd()) {
    command.inherited_fds.push_back(segments_.fd().get());
    command.environment.push_back(fmt::format("HELIUM_VFS_SEGMENTS_FD={}", segments_.fd().get()));
  }
  command.pgdata_fd = pgdata_.get();
  return command;
}

}  // namespace helium::agent
