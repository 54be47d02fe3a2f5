#include "compute/agent/saved_state/state_saver.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "compute/agent/postgres/admin_password.h"
#include "compute/agent/postgres/owner_role.h"
#include "compute/agent/server/catalog.h"
#include "compute/agent/saved_state/subscriptions.h"
#include "common/io/durable_file.h"
#include "common/pg/cache_state_files.h"
#include "compute/vfs/cache/outbox.h"
#include <fcntl.h>
#include "compute/agent/adoption/adoption.h"
#include "compute/vfs/preload/postgres/launcher.h"

namespace helium::agent {
namespace {

constexpr std::chrono::seconds kChangesInterval{1};
constexpr std::chrono::seconds kHotBlocksInterval{600};
constexpr size_t kMapsBytesPerRound = size_t{4} << 20;
constexpr size_t kLastMapsBytes = size_t{64} << 20;

// An operator can change the interval with HELIUM_STATE_SECONDS.
std::chrono::seconds saving_interval() {
  const char* value = std::getenv("HELIUM_STATE_SECONDS");
  return std::chrono::seconds(value != nullptr ? std::atoi(value) : 15 * 60);
}

// Reads the statistics files, keyed by the paths at which PostgreSQL expects them at startup. PostgreSQL 14's collector
// keeps them in pg_stat_tmp while it runs.
FileChanges running_statistics(const std::filesystem::path& pgdata) {
  FileChanges files;
  const auto add = [&](const std::filesystem::path& file) {
    const std::string path = "pg_stat/" + file.filename().string();
    if (pg::auxiliary_kind(path) == pg::AuxiliaryKind::kNone) return;
    Result<Bytes> content = read_file(file);
    if (!content) return;
    if (std::optional<Bytes> saved = content_to_save(path, std::move(*content))) files[path] = std::move(saved);
  };
  add(pgdata / "pg_stat/pgstat.stat");
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(pgdata / "pg_stat_tmp", error)) {
    const std::string name = entry.path().stem();
    if (name == "global" || name.starts_with("db_") || name == "pg_stat_statements") add(entry.path());
  }
  return files;
}

}  // namespace

Status StateSaver::start(PageClient& client, Lsn start_lsn) {
  const PgSettings& settings = files_.settings();
  for (const std::string& path : auxiliary_paths_in(kPgdata, "pg_stat")) saved_statistics_.insert(path);
  saved_archive_lsn_ = files_.requirements().archive_lsn;
  if (settings.archives) {
    HELIUM_TRY(old_wal_.resume_archive(pg::wal_segment_number(saved_archive_lsn_.value_or(start_lsn)),
                                       pg::wal_segment_number(files_.checkpoint().end_lsn)));
  }
  if (spec_.pg_version >= 17)
    HELIUM_TRY(summaries_.resume(settings.summarizes, files_.checkpoint().record_start, old_wal_));
  inherits_subscriptions_ = files_.is_branch() && !files_.requirements().owns_subscriptions;
  if (inherits_subscriptions_) {
    HELIUM_ASSIGN(holds_subscriptions_, block_subscriptions(kPgdata, client, start_lsn));
  }
  if (awaits_adoption_)
    HELIUM_TRY(open_file(std::filesystem::path(kPgdata) / vfs::kAdoptionHold, O_CREAT | O_WRONLY, 0600));
  ready_ = !awaits_adoption_ && !holds_subscriptions_ && pending_changes().empty() && !may_lack_password() &&
           !awaits_owner_rights_;
  return {};
}

bool StateSaver::is_ready() {
  if (!std::exchange(has_served_, true)) thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
  return ready_;
}

void StateSaver::stop() { thread_ = {}; }

void StateSaver::run(const std::stop_token& stop) {
  const auto log_failure = [&](const char* what, const Status& status) {
    if (!status && !stop.stop_requested())
      log::info("could not save state, will retry", {{"what", what}, {"error", status.error()}});
  };
  if (Status adopted = awaits_adoption_ ? adopt(stop) : Status(); !adopted) {
    const MutexLock lock(mutex_);
    adoption_status_ = fail(std::move(adopted).error().context("could not adopt the data of the source"));
    return;
  }
  if (holds_subscriptions_) {
    const Status detached = detach_subscriptions(kPgdata, spec_.pg_address);
    holds_subscriptions_ = !detached;
    if (!detached)
      log::warn("could not disable the inherited subscriptions: no subscription will run until the next "
                "start",
                {{"error", detached.error()}});
  }
  int password_tries = 30, rights_tries = 30;
  auto saved = std::chrono::steady_clock::now(), listed = saved;
  do {
    take_connection();  // Closes the session if nobody has taken it.
    if (password_tries > 0 && may_lack_password()) {
      const Status password_set = set_admin_password(spec_.pg_address);
      log_failure("cloud_admin's password", password_set);
      has_password_ = password_set.has_value();
      if (!password_set && --password_tries == 0)
        log::warn("could not set the password of cloud_admin; 'helium psql' works "
                  "without it");
    }
    if (rights_tries > 0 && awaits_owner_rights_) {
      const Status applied = update_owner_rights();
      log_failure("the owner's rights", applied);
      awaits_owner_rights_ = !applied;
      if (!applied && --rights_tries == 0)
        log::warn("could not update the rights of helium_owner; the next start tries again",
                  {{"error", applied.error()}});
    }
    log_failure("files", write_to_wal(pending_changes(), stop));
    ready_ = true;
    if (std::chrono::steady_clock::now() - listed >= std::min(kHotBlocksInterval, saving_interval())) {
      log_failure("hot blocks", write_to_wal(hot_blocks(), stop));
      listed = std::chrono::steady_clock::now();
    }
    if (std::chrono::steady_clock::now() - saved < saving_interval()) continue;
    const Status statistics = save_statistics(stop), maps = save_maps(stop);
    log_failure("statistics", statistics);
    log_failure("free space maps", maps);
    if (statistics && maps) log::info("saved statistics and free space maps");
    saved = std::chrono::steady_clock::now();
  } while (sleep_unless_stopped(stop, kChangesInterval));
}

Status StateSaver::adopt(const std::stop_token& stop) {
  log::info("adopting the data of the source");
  HELIUM_TRY(adopt_source_data(spec_));
  if (holds_subscriptions_) HELIUM_TRY(detach_subscriptions(kPgdata, spec_.pg_address));
  HELIUM_TRY(write_to_wal({{pg::kOwnSubscriptionsFile, Bytes()}}, stop));
  awaits_adoption_ = holds_subscriptions_ = false;
  ::unlink((std::filesystem::path(kPgdata) / vfs::kAdoptionHold).c_str());
  log::info("adopted the data of the source");
  return {};
}

Status StateSaver::adoption_status() {
  const MutexLock lock(mutex_);
  return adoption_status_;
}

Status StateSaver::update_owner_rights() {
  HELIUM_ASSIGN(PgConnection connection, connect_without_logging(spec_.pg_address));
  // A change of a role can copy the parent's verifier to the WAL, so "clear_secrets" does this for such a copy.
  if (!spec_.will_clear_secrets) HELIUM_TRY(apply_all_rights(connection, spec_));
  const MutexLock lock(mutex_);
  connection_ = std::move(connection);
  return {};
}

std::optional<PgConnection> StateSaver::take_connection() {
  const MutexLock lock(mutex_);
  return std::exchange(connection_, std::nullopt);
}

bool StateSaver::may_lack_password() const { return auth::is_enabled() && !has_password_; }

FileChanges StateSaver::pending_changes() const {
  FileChanges changes;
  if (has_password_ && !saved_password_marker_) changes[pg::kAdminPasswordFile] = Bytes();
  if (inherits_subscriptions_ && !holds_subscriptions_ && !awaits_adoption_)
    changes[pg::kOwnSubscriptionsFile] = Bytes();
  if (!files_.settings().archives) {
    if (saved_archive_lsn_) changes[pg::kArchivePositionFile] = std::nullopt;
  } else if (const Lsn lsn = pg::wal_segment_start(old_wal_.archive_segno()); lsn != saved_archive_lsn_) {
    ByteWriter position;
    position.lsn(lsn);
    changes[pg::kArchivePositionFile] = position.take();
  }
  summaries_.add_changes(changes);
  return changes;
}

// Returns the list of frequently used blocks as a file to save, or nothing if the list is unchanged. It also returns
// nothing while the cache is being prewarmed from the previously saved list, which is more complete than a new one.
FileChanges StateSaver::hot_blocks() const {
  if (!spec_.warm_start.saves_cache || !ready_ || cache_.metrics().prewarm.state == vfs::PrewarmState::kRunning)
    return {};
  const auto hot = cache_.hot_blocks(spec_.timeline.timeline, pg::auxiliary_size_max(pg::AuxiliaryKind::kAgentState));
  if (!hot || hot->forks.empty()) return {};
  Bytes list = vfs::encode_hot_blocks(*hot);
  return list == saved_hot_blocks_ ? FileChanges() : FileChanges{{pg::kHotBlocksFile, std::move(list)}};
}

Status StateSaver::write_to_wal(const FileChanges& changes, const std::stop_token& stop) {
  if (changes.empty()) return {};
  HELIUM_TRY(cache_.outbox().insert_messages(encode_file_changes(changes, files_.message_key()), stop));
  summaries_.mark_saved(changes);
  for (const auto& [path, content] : changes) {
    if (path == pg::kHotBlocksFile) saved_hot_blocks_ = *content;
    if (path == pg::kAdminPasswordFile) saved_password_marker_ = true;
    if (path == pg::kOwnSubscriptionsFile) inherits_subscriptions_ = false;
    if (path == pg::kArchivePositionFile)
      saved_archive_lsn_ = content ? std::optional(ByteReader(*content).lsn()) : std::nullopt;
    if (pg::auxiliary_kind(path) == pg::AuxiliaryKind::kStatistics) saved_statistics_.insert(path);
  }
  return {};
}

Status StateSaver::save_statistics(const std::stop_token& stop) {
  HELIUM_TRY(cache_.outbox().write_statistics(stop));
  return write_to_wal(running_statistics(kPgdata), stop);
}

Status StateSaver::save_maps(const std::stop_token& stop) {
  HELIUM_ASSIGN(const Lsn copied_lsn, cache_.outbox().copy_position(stop));
  const FreeSpaceMaps::Changes changes =
      maps_.changes(cache_.inspector(), files_.message_key(), copied_lsn, kMapsBytesPerRound);
  HELIUM_TRY(cache_.outbox().insert_messages(changes.messages, stop));
  maps_.mark_saved(changes);
  return {};
}

std::vector<Bytes> StateSaver::shutdown_messages(Lsn end_of_wal) {
  FileChanges changes;
  if (spec_.warm_start.saves_cache)
    store(changes[pg::kCacheTokenFile].emplace(sizeof cache_token_).data(), cache_token_);
  // If PostgreSQL never accepted connections, save only the cache token. This start may have been a retry without the
  // ALTER SYSTEM settings, such as archive_mode. Saving now would delete state that depends on those settings, such as
  // the archiver's position.
  if (!has_served_) return encode_file_changes(changes, files_.message_key());
  changes.merge(pending_changes());
  changes.merge(hot_blocks());
  for (const std::string& path : saved_statistics_)
    if (::access((std::filesystem::path(kPgdata) / path).c_str(), F_OK) != 0) changes[path] = std::nullopt;
  std::vector<Bytes> messages = encode_file_changes(changes, files_.message_key());
  FreeSpaceMaps::Changes maps = maps_.changes(cache_.inspector(), files_.message_key(), end_of_wal, kLastMapsBytes);
  if (!maps.is_complete)
    log::info("some free space map changes were not saved; VACUUM will find that free space again");
  std::ranges::move(maps.messages, std::back_inserter(messages));
  return messages;
}

}  // namespace helium::agent
