#include "compute/transfer/prepare_cluster.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <locale.h>

#include <map>
#include <sstream>

#include "common/base/quantity.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/pg/files/data_dir.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/side_effects.h"
#include "compute/transfer/scratch_copy.h"
#include "compute/transfer/single_user.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;
using CatalogFacts = std::multimap<std::string, std::string>;

// Prepares the imported cluster for Helium. The script writes facts about the cluster to a file, disables subscriptions
// and creates cloud_admin. It uses only shared catalogs, so it can run in any database.
constexpr const char* kAdoptionScript = R"(
COPY (SELECT 'locale', unnest(ARRAY[datcollate::text, datctype::text]) FROM pg_database
      UNION SELECT 'tablespace', oid::text FROM pg_tablespace WHERE oid NOT IN (1663, 1664)
      UNION SELECT 'subscription', subname::text FROM pg_subscription WHERE subenabled
      UNION SELECT 'has_postgres', '' FROM pg_database WHERE datname = 'postgres'
      UNION SELECT 'weak_admin', '' FROM pg_authid WHERE rolname = 'cloud_admin' AND NOT (rolsuper AND rolcanlogin)
) TO '/proc/self/cwd/catalog_facts';

UPDATE pg_subscription SET subenabled = false WHERE subenabled;

UPDATE pg_database SET datallowconn = true WHERE datname = 'postgres' AND NOT datallowconn;

DO $$ BEGIN
  IF to_regrole('cloud_admin') IS NULL THEN CREATE ROLE cloud_admin LOGIN SUPERUSER CREATEDB CREATEROLE REPLICATION BYPASSRLS; END IF;
  ALTER ROLE cloud_admin PASSWORD NULL;  -- this cluster's comes with the first start
END $$;

)";

Result<pg::ControlFile> read_control_file(int pg_version) {
  HELIUM_ASSIGN(const Bytes bytes, read_file("global/pg_control"));
  Result<pg::ControlFile> control = pg::ControlFile::parse(bytes, pg_version);
  if (control) return control;
  std::string hint = "Import an undamaged cluster of a released PostgreSQL version, or use pg_dump.";
  if (control.error().code == ErrorCode::kInvalid) {
    hint += " If only the WAL segment size differs, run 'pg_resetwal --wal-segsize=16' on a cleanly stopped copy.";
  }
  return fail(ErrorCode::kInvalid, control.error().message, std::move(hint));
}

// Rejects a CREATE TABLESPACE record. Replaying it would link the copy to the source's own directory and write there.
Status refuse_new_tablespace(const pg::WalRecordView& view, int pg_version) {
  const auto record = pg::decode_record(view.bytes, pg_version);
  if (!record || record->rmgr != static_cast<uint8_t>(pg::Rmgr::kTblspc)) return {};
  HELIUM_ASSIGN(const redo::TblspcRecord tablespace, redo::parse_tblspc(*record));
  if (!tablespace.create || tablespace.path.empty()) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("a tablespace was created after the source's checkpoint, and recovery "
                          "would write into '{}'",
                          tablespace.path),
              "Take the backup again, or start the source and stop it cleanly.");
}

// Maps each PostgreSQL timeline to the start LSN of its last written segment. Recycled segments do not count.
using LastSegments = std::map<uint32_t, Lsn>;

Result<LastSegments> find_last_segments() {
  constexpr uint64_t kPageAddressAt = 8;  // Byte offset of xlp_pageaddr in a WAL page header.
  LastSegments found;
  std::error_code error;
  for (fs::directory_iterator it("pg_wal", error), last; !error && it != last; it.increment(error)) {
    const std::string name = it->path().filename().string();
    const auto pg_timeline = static_cast<uint32_t>(std::strtoul(name.substr(0, 8).c_str(), nullptr, 16));
    HELIUM_ASSIGN(const Fd file, open_file(it->path(), O_RDONLY));
    Bytes address(sizeof(uint64_t));
    if (!pread_exact(file, address, kPageAddressAt)) continue;  // Too short to be a segment.
    const Lsn start(load<uint64_t>(address.data()));
    if (name == pg::wal_segment_name(pg_timeline, pg::wal_segment_number(start)))
      found[pg_timeline] = std::max(found[pg_timeline], start);
  }
  if (error) return fail_errno("list the copy's pg_wal", error.value());
  return found;
}

struct WalEnd {
  Lsn record_end_lsn;
  Lsn read_lsn;  // The scan read only segments that start before this LSN.
};

// Scans the WAL that recovery would replay on these PostgreSQL timelines, and returns its end. For each segment, it
// reads the file of the latest timeline that has one.
Result<WalEnd> scan_wal(Lsn from, const LastSegments& pg_timelines, int pg_version) {
  pg::WalStreamDecoder decoder(from, pg_version);
  while (true) {
    fs::path segment;
    for (const auto& [each, last] : pg_timelines)
      if (fs::path path = "pg_wal/" + pg::wal_segment_name(each, pg::wal_segment_number(decoder.fed_lsn()));
          path_exists(path))
        segment = path;
    if (segment.empty()) return WalEnd{decoder.record_end_lsn(), decoder.fed_lsn()};
    HELIUM_ASSIGN(const Bytes wal, read_file(segment));
    if (wal.size() != pg::kWalSegmentSize)
      return fail(ErrorCode::kCorrupt,
                  fmt::format("WAL segment {} has {} bytes instead of 16 MB", segment.string(), wal.size()),
                  "Restore that file.");
    decoder.feed(ByteView(wal).subspan(pg::wal_segment_offset(decoder.fed_lsn())));
    while (true) {
      const auto record = decoder.next();
      if (!record) return WalEnd{decoder.record_end_lsn(), decoder.fed_lsn()};
      if (!*record) break;
      HELIUM_TRY(refuse_new_tablespace(**record, pg_version));
    }
  }
}

// Scans the WAL of every PostgreSQL timeline that recovery might follow, and returns the number of bytes to replay.
// After a crash, PostgreSQL treats any corruption as the end of WAL. PostgreSQL syncs each segment before starting the
// next, so a written segment beyond the point where the scan ended proves that WAL is missing or corrupt, and the
// source is rejected.
Result<uint64_t> check_wal(const pg::ControlFile& control, LastSegments pg_timelines, bool has_crashed,
                           int pg_version) {
  Lsn from = control.checkpoint().redo;
  if (path_exists("backup_label")) {
    HELIUM_ASSIGN(const std::string label, read_text_file("backup_label"));
    HELIUM_ASSIGN(from, parse_backup_label(label));
  }
  const Lsn last_segment = pg_timelines.empty() ? Lsn() : pg_timelines.rbegin()->second;
  Lsn end = from, read = from;
  for (; !pg_timelines.empty() && from.bytes() % 8 == 0; pg_timelines.erase(std::prev(pg_timelines.end()))) {
    HELIUM_ASSIGN(const WalEnd wal_end, scan_wal(from, pg_timelines, pg_version));
    end = std::max(end, wal_end.record_end_lsn);
    read = std::max(read, wal_end.read_lsn);
  }
  if (has_crashed && last_segment >= read) {
    return fail(ErrorCode::kCorrupt,
                fmt::format("the source's WAL has a gap from {} to {}, so later commits would be"
                            " lost",
                            to_string(end), to_string(last_segment)),
                "Restore the missing WAL segments.");
  }
  if (end > from) return end - from;
  return fail(ErrorCode::kInvalid,
              fmt::format("the source has no WAL at {}, where recovery must start", to_string(from)),
              "Put pg_wal.tar next to base.tar, copy the segments into pg_wal, or take the backup with '-X stream'.");
}

// Checks that recovery reached `pg_timeline`. Without standby.signal, recovery does not follow a failover that is not
// yet recorded in pg_control.
Status check_recovered_to(uint32_t pg_timeline, int pg_version) {
  HELIUM_ASSIGN(const pg::ControlFile recovered, read_control_file(pg_version));
  if (recovered.checkpoint().this_tli >= pg_timeline) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("recovery did not reach the source's WAL on PostgreSQL timeline {}, so"
                          " its commits would be lost",
                          pg_timeline),
              "Start the source, let it replay that WAL, and stop it cleanly.");
}

// Returns the postgresql.conf for recovery. Its limits cover the prepared transactions, their locks and the replication
// origins that the source may have.
std::string recovery_settings(const pg::ControlFile& control, int pg_version) {
  std::string text = fmt::format(
      "fsync = off\nwal_init_zero = off\nexit_on_error = on\nlock_timeout = 10s\nsearch_path = pg_catalog\njit = off\n"
      "log_line_prefix = ''\nlog_checkpoints = off\nlog_min_error_statement = panic\n"
      "max_connections = {}\nmax_prepared_transactions = {}\nmax_locks_per_transaction = {}\ntrack_commit_timestamp = {}\n{} = 1000\n",
      std::max(control.max_connections(), 100), control.max_prepared_xacts(), control.max_locks_per_xact(),
      control.track_commit_timestamp(), pg_version >= 18 ? "max_active_replication_origins" : "max_replication_slots");
  if (std::error_code error; !fs::is_empty("pg_tblspc", error)) text += "allow_in_place_tablespaces = on\n";
  return text;
}

Result<CatalogFacts> recover_and_adopt(const PostgresLauncher& postgres) {
  std::string database;
  Status done;
  for (const char* each : {"template0", "template1", "postgres"}) {
    done = run_single_user(postgres, database = each, kAdoptionScript);
    if (done || done.error().code != ErrorCode::kNotFound) break;
  }
  HELIUM_TRY(done);
  HELIUM_ASSIGN(const std::string text, read_text_file("catalog_facts"));
  CatalogFacts facts;
  std::istringstream lines(text);
  for (std::string kind, value; std::getline(lines, kind, '\t') && std::getline(lines, value);)
    facts.emplace(kind, value);
  if (!facts.contains("has_postgres"))
    HELIUM_TRY(run_single_user(postgres, database, fmt::format("CREATE DATABASE postgres TEMPLATE {};\n\n", database)));
  return facts;
}

Status check_fact(const std::string& kind, const std::string& value, const pg::ControlFile& control, int pg_version) {
  if (kind == "weak_admin")
    return fail(ErrorCode::kInvalid, "the source has a role cloud_admin that is not a superuser with LOGIN",
                "Rename the role, or give it SUPERUSER and LOGIN.");
  if (kind == "tablespace") {
    const uint32_t oid = pg::parse_decimal(value).value_or(0);
    if (!path_exists(pg::database_dir(oid, 0, pg_version, control.catalog_version())))
      return fail(missing_tablespace(oid));
  }
  if (kind == "locale") {
    const locale_t locale = ::newlocale(LC_COLLATE_MASK | LC_CTYPE_MASK, value.c_str(), nullptr);
    if (!locale)
      return fail(ErrorCode::kInvalid,
                  fmt::format("a database uses the locale '{}', which is not "
                              "installed",
                              value),
                  "Install it on this machine first.");
    ::freelocale(locale);
  }
  return {};
}

bool has_unlogged_relations() {
  std::error_code error;
  for (fs::recursive_directory_iterator it(".", error), end; !error && it != end; it.increment(error))
    if (it->path().native().ends_with("_init")) return true;
  return false;
}

std::vector<std::string> notes_on(const pg::ControlFile& control, const CatalogFacts& facts) {
  std::vector<std::string> notes;
  if (has_unlogged_relations())
    notes.push_back("Unlogged tables are empty, as after a crash. To keep their rows, run ALTER TABLE ... SET LOGGED "
                    "before the import");
  if (control.track_commit_timestamp())
    notes.push_back("Commit timestamps are preserved only if the endpoint is created with -c "
                    "track_commit_timestamp=on");
  for (const auto& [kind, name] : facts) {
    if (kind == "subscription")
      notes.push_back(fmt::format("Subscription '{}' is disabled, because its slot at the publisher still belongs to "
                                  "the source",
                                  name));
  }
  return notes;
}

}  // namespace

Result<std::vector<std::string>> prepare_cluster(const PostgresLauncher& postgres, int pg_version,
                                                 const Locations& locations) {
  HELIUM_ASSIGN(const pg::ControlFile control, read_control_file(pg_version));
  HELIUM_TRY(agent::make_data_dirs(".", pg_version));
  // A copy of a standby also counts as crashed, because, as after a crash, no file records where its WAL must end.
  const bool has_crashed = !control.is_shut_down() && !path_exists("backup_label");
  HELIUM_ASSIGN(const LastSegments segments, find_last_segments());
  HELIUM_ASSIGN(const uint64_t wal_bytes, check_wal(control, segments, has_crashed, pg_version));
  HELIUM_TRY(write_durable("postgresql.conf", as_bytes(recovery_settings(control, pg_version))));
  print_to(stderr, "Starting PostgreSQL {} on the copy, with {} of WAL to replay ...\n", pg_version,
           format_size(wal_bytes));
  HELIUM_ASSIGN(const CatalogFacts facts, recover_and_adopt(postgres));
  if (has_crashed) HELIUM_TRY(check_recovered_to(segments.rbegin()->first, pg_version));
  for (const auto& [kind, value] : facts) HELIUM_TRY(check_fact(kind, value, control, pg_version));
  for (const auto& [oid, location] : locations) {
    // Record the tablespace's original location if it is a valid one. Without that record, the tablespace remains an
    // in-place tablespace (a directory in pg_tblspc).
    if (agent::is_tablespace_location(location))
      HELIUM_TRY(write_durable(fmt::format("pg_tblspc/{}.location", oid), as_bytes(location)));
  }
  return notes_on(control, facts);
}

}  // namespace helium::transfer
