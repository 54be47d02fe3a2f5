#include "control/store/record_store.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <ranges>
#include <string>

#include "common/base/format_version.h"
#include "common/io/durable_file.h"
#include "common/state/error_codes.h"
#include "control/store/etcd/client.h"
#include "control/store/etcd/replica.h"
#include "control/store/etcd/state_log.h"

namespace helium::state {
namespace {

constexpr int64_t kStateFormatVersion = 2;
constexpr const char* kDocumentColumns = "SELECT number, kind, id, owner, body, labels FROM documents";

// Returns an SQL condition that is true for the given kinds, and appends its values.
std::string kind_condition(const std::vector<std::string>& kinds, std::vector<SqlValue>& values) {
  values.insert(values.end(), kinds.begin(), kinds.end());
  return kinds.empty() ? "1" : fmt::format("kind IN ({})", fmt::join(std::string(kinds.size(), '?'), ", "));
}

std::unexpected<Error> etcd_lacks_commits(Revision revision) {
  return fail(ErrorCode::kCorrupt, fmt::format("etcd does not have revision {} of the state", revision),
              "This node's etcd member has lost data. Remove the node, and let it join again with an empty directory.");
}

Document document_in(SqlRow& row) {
  Document document{.number = row.number()};
  for (std::string* text : {&document.kind, &document.id, &document.owner, &document.body}) *text = row.text();
  for (const auto label : std::views::split(row.text(), ' ')) document.labels.emplace_back(label.begin(), label.end());
  return document;
}

}  // namespace

template <typename Work>
std::invoke_result_t<Work> RecordStore::in_transaction(bool writes, Work work) {
  const MutexLock lock(mutex_);
  std::invoke_result_t<Work> result;
  HELIUM_TRY(db_.transaction(writes, [&] { return without_value(result = work()); }));
  return result;
}

Status RecordStore::open(const std::filesystem::path& file, bool may_create) {
  if (std::error_code ignored; !may_create && !std::filesystem::exists(file, ignored))
    return fail(ErrorCode::kCorrupt, "control.db, which stores the tenants and branches, is missing",
                fmt::format("Restore '{}' from a backup. If you meant to delete the cluster, delete the rest of its "
                            "directory.",
                            file.string()));
  const MutexLock lock(mutex_);
  dir_ = file.parent_path();
  HELIUM_TRY(db_.open(file, may_create));
  int64_t version = 0;
  const auto read_version = [&]() REQUIRES(mutex_) -> Status {
    HELIUM_TRY(db_.run("PRAGMA user_version", {}, [&](SqlRow row) { version = row.number(); }));
    if (version == 0 || version == kStateFormatVersion) return {};
    if (version < kStateFormatVersion) return old_format_error("control.db", version, kStateFormatVersion);
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("control.db has format version {}, which is too new for this program", version),
                fmt::format("Update helium to read '{}'.", file.string()));
  };
  HELIUM_TRY(read_version());
  if (version == kStateFormatVersion) return {};
  // The database holds the cluster's keys from now on.
  for (const char* suffix : {"", "-wal", "-shm"})
    if (file != kInMemory) ::chmod((file.string() + suffix).c_str(), 0600);
  return db_.transaction(true, [&]() NO_THREAD_SAFETY_ANALYSIS -> Status {
    HELIUM_TRY(read_version());  // Another process may have created the tables in the meantime.
    return version == kStateFormatVersion ? Status() : create_tables();
  });
}

bool RecordStore::can_write() const {
  const MutexLock lock(mutex_);
  return db_.can_write();
}

Status RecordStore::create_tables() {
  for (const char* sql : {
           "CREATE TABLE documents (number INTEGER PRIMARY KEY AUTOINCREMENT, kind, id, owner, body, "
           "revision DEFAULT 1, labels DEFAULT '', UNIQUE (kind, id))",
           "CREATE INDEX documents_by_owner ON documents (owner, kind)",
           "CREATE INDEX documents_by_revision ON documents (revision)",
           "CREATE TABLE labels (label, document, PRIMARY KEY (label, document)) WITHOUT ROWID",
           "CREATE INDEX labels_by_document ON labels (document)",
           "CREATE TRIGGER remove_labels AFTER DELETE ON documents WHEN old.labels != '' "
           "BEGIN DELETE FROM labels WHERE document = old.number; END",
           "CREATE TABLE removals (revision, kind, id, owner)",
           "CREATE INDEX removals_by_revision ON removals (revision)",
           "CREATE TABLE revisions (newest, oldest)",
           "INSERT INTO revisions VALUES (0, 0)",
       })
    HELIUM_TRY(db_.run(sql));
  return db_.run(fmt::format("PRAGMA user_version = {}", kStateFormatVersion));
}

Status RecordStore::read_documents(const std::string& sql, const std::vector<SqlValue>& values,
                                   std::vector<Document>& found) {
  return db_.run(sql, values, [&](SqlRow row) { found.push_back(document_in(row)); });
}

Result<RecordChanges> RecordStore::read_changes(Revision since, const std::vector<std::string>& kinds,
                                                const OnWritten& on_written) {
  RecordChanges changes;
  HELIUM_TRY(db_.run("SELECT newest, oldest, (SELECT seq FROM sqlite_sequence) FROM revisions", {}, [&](SqlRow row) {
    changes.revision = row.number();
    changes.is_complete = since < row.number() || since == 0 || since > changes.revision;
    changes.last_number = row.number();
  }));
  if (!changes.is_complete && since == changes.revision) return changes;
  std::vector<SqlValue> values;
  const std::string of_kinds = kind_condition(kinds, values);
  std::string sql = fmt::format("{} WHERE {}", kDocumentColumns, of_kinds);
  if (!changes.is_complete) {
    values.emplace_back(since);
    HELIUM_TRY(read_documents(
        fmt::format("SELECT 0, kind, id, owner, '', '' FROM removals WHERE ({} OR kind = '') AND revision > ?",
                    of_kinds),
        values, changes.removed));
    sql = fmt::format("{} INDEXED BY documents_by_revision WHERE {} AND revision > ?", kDocumentColumns, of_kinds);
  }
  HELIUM_TRY(on_written
                 ? db_.run(sql + " ORDER BY number", values, [&](SqlRow row) { on_written(changes, document_in(row)); })
                 : read_documents(sql, values, changes.written));
  std::ranges::sort(changes.written, {}, &Document::number);
  return changes;
}

Result<RecordChanges> RecordStore::changes_since(Revision since, const std::vector<std::string>& kinds,
                                                 const OnWritten& on_written) {
  return in_transaction(false, [&]() NO_THREAD_SAFETY_ANALYSIS { return read_changes(since, kinds, on_written); });
}

Result<Revision> RecordStore::read_revision() {
  Revision newest = 0;
  HELIUM_TRY(db_.run("SELECT newest FROM revisions", {}, [&](SqlRow row) { newest = row.number(); }));
  return newest;
}

Result<Revision> RecordStore::revision() {
  const MutexLock lock(mutex_);
  return read_revision();
}

Status RecordStore::write(const Document& document, Revision revision, int64_t number) {
  const auto& [kind, id, owner, body, ignored_number, labels] = document;
  if (kind.empty()) {
    if (owner.empty()) return fail(ErrorCode::kInvalid, "a document needs a kind");
    HELIUM_TRY(db_.run("INSERT INTO removals VALUES (?, '', '', ?)", {revision, owner}));
    return db_.run("DELETE FROM documents WHERE owner = ?", {owner});
  }
  if (body.empty()) {
    HELIUM_TRY(db_.run("INSERT INTO removals SELECT ?, kind, id, owner FROM documents WHERE kind = ? AND id = ?",
                       {revision, kind, id}));
    return db_.run("DELETE FROM documents WHERE kind = ? AND id = ?", {kind, id});
  }
  const std::string label_text = fmt::format("{}", fmt::join(labels, " "));
  std::string old_labels;
  bool exists = false;
  HELIUM_TRY(db_.run("SELECT number, labels FROM documents WHERE kind = ? AND id = ?", {kind, id}, [&](SqlRow row) {
    exists = true;
    number = row.number();
    old_labels = row.text();
  }));
  HELIUM_TRY(exists ? db_.run("UPDATE documents SET body = ?, revision = ?, labels = ? WHERE number = ?",
                              {body, revision, label_text, number})
                    : db_.run("INSERT INTO documents VALUES (nullif(?, 0), ?, ?, ?, ?, ?, ?) RETURNING number",
                              {number, kind, id, owner, body, revision, label_text},
                              [&](SqlRow row) { number = row.number(); }));
  if (old_labels == label_text) return {};
  HELIUM_TRY(db_.run("DELETE FROM labels WHERE document = ?", {number}));
  for (const std::string& label : labels) HELIUM_TRY(db_.run("REPLACE INTO labels VALUES (?, ?)", {label, number}));
  return {};
}

Status RecordStore::set_revision(Revision revision) {
  if (revision % retained_ == 0) {
    HELIUM_TRY(db_.run("DELETE FROM removals WHERE revision <= ?", {revision - retained_}));
    HELIUM_TRY(db_.run("UPDATE revisions SET oldest = max(oldest, ?)", {revision - retained_}));
  }
  return db_.run("UPDATE revisions SET newest = ?", {revision});
}

Result<Revision> RecordStore::commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                                     const std::vector<std::string>& kinds) {
  bool is_behind = false;
  Result<Revision> revision = try_commit(expected, writes, kinds, is_behind);
  if (!is_behind) return revision;
  // An earlier commit has reached etcd but not this file, because its process died or did not learn the outcome.
  HELIUM_TRY(state::catch_up(dir_, *this));
  return try_commit(expected, writes, kinds, is_behind);
}

Result<Revision> RecordStore::try_commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                                         const std::vector<std::string>& kinds, bool& is_behind) {
  return in_transaction(!writes.empty(), [&]() NO_THREAD_SAFETY_ANALYSIS -> Result<Revision> {
    HELIUM_ASSIGN(Revision revision, read_revision());
    if (expected && *expected != revision) {
      HELIUM_ASSIGN(const RecordChanges changes, kinds.empty() ? RecordChanges() : read_changes(*expected, kinds));
      const bool is_too_old = changes.is_complete && *expected != 0;
      if (kinds.empty() || is_too_old || !changes.removed.empty() || !changes.written.empty())
        return fail(ErrorCode::kExists, "another command changed the cluster at the same time", "Try again.");
    }
    if (writes.empty()) return revision;
    ++revision;
    for (const Document& document : writes) HELIUM_TRY(write(document, revision));
    HELIUM_TRY(set_revision(revision));
    if (!etcd::is_replica(dir_)) return revision;
    // The transaction is still open, so no reader sees the change before etcd has it.
    HELIUM_ASSIGN(const RecordChanges changes, read_changes(revision - 1, {}));
    const Status appended = etcd::append_commit(etcd::Client(dir_), etcd::shared_epoch(dir_), changes);
    is_behind = !appended && appended.error().code == ErrorCode::kExists;
    HELIUM_TRY(appended);
    return revision;
  });
}

Result<std::vector<Document>> RecordStore::select(const DocumentQuery& query) {
  // The unary '+' keeps SQLite from choosing the index on the kind, which would read all documents of that kind.
  std::string sql = kDocumentColumns;
  sql += query.label ? " JOIN labels ON number = document WHERE +kind = ? AND document < ?"
                     : " WHERE kind = ? AND number < ?";
  std::vector<SqlValue> values{query.kind, query.below};
  const auto add = [&](const std::optional<std::string>& value, const char* condition) {
    if (!value) return;
    sql += condition;
    values.emplace_back(*value);
  };
  add(query.id, " AND id = ?");
  add(query.owner, " AND owner = ?");
  add(query.label, " AND label = ?");
  if (query.field_below) {
    add("$." + query.field_below->first, " AND json_extract(body, ?) < ?");
    values.emplace_back(query.field_below->second);
  }
  // Without an owner, ordering by the plain column would make SQLite scan the table in that order.
  // The index of labels is in the order of `document`, so a limit ends that search early.
  sql += fmt::format(" ORDER BY {} DESC LIMIT ? OFFSET ?", query.label   ? "document"
                                                           : query.owner ? "number"
                                                                         : "+number");
  values.insert(values.end(), {query.limit, query.skip});
  const MutexLock lock(mutex_);
  std::vector<Document> found;
  HELIUM_TRY(read_documents(sql, values, found));
  return found;
}

Status RecordStore::adopt_changes(const RecordChanges& changes, bool keeps_removals) {
  if (changes.is_complete) HELIUM_TRY(db_.run("DELETE FROM documents"));
  for (const Document& document : changes.removed) HELIUM_TRY(write(document, changes.revision));
  for (const Document& document : changes.written) HELIUM_TRY(write(document, changes.revision, document.number));
  HELIUM_TRY(db_.run("DELETE FROM sqlite_sequence"));
  HELIUM_TRY(db_.run("INSERT INTO sqlite_sequence VALUES ('documents', ?)", {changes.last_number}));
  if (keeps_removals) return set_revision(changes.revision);
  HELIUM_TRY(db_.run("DELETE FROM removals"));
  return db_.run("UPDATE revisions SET newest = ?1, oldest = ?1", {changes.revision});
}

Status RecordStore::replay(const RecordChanges& changes) {
  return in_transaction(true, [&]() NO_THREAD_SAFETY_ANALYSIS { return adopt_changes(changes, false); });
}

Status RecordStore::follow(const RecordChanges& changes) {
  return in_transaction(true, [&]() NO_THREAD_SAFETY_ANALYSIS -> Status {
    HELIUM_ASSIGN(const Revision newest, read_revision());
    if (changes.revision <= newest) return {};
    if (!changes.is_complete && changes.revision != newest + 1)
      return fail(ErrorCode::kCorrupt, fmt::format("the commit after revision {} of the state is missing", newest));
    return adopt_changes(changes, !changes.is_complete);
  });
}

Status RecordStore::with_commits_blocked(const std::function<Status(const RecordChanges&)>& work) {
  return in_transaction(true, [&]() NO_THREAD_SAFETY_ANALYSIS -> Status {
    HELIUM_ASSIGN(const RecordChanges state, read_changes(0, {}));
    return work(state);
  });
}

Result<Bytes> RecordStore::image() {
  return in_transaction(false, [&]() NO_THREAD_SAFETY_ANALYSIS -> Result<Bytes> {
    std::string verdict;
    HELIUM_TRY(db_.run("PRAGMA quick_check(1)", {}, [&](SqlRow row) { verdict = row.text(); }));
    if (verdict != "ok")
      return fail(ErrorCode::kCorrupt, fmt::format("control.db is damaged ({})", verdict),
                  "Keep your most recent backup.");
    return db_.image();
  });
}

Status create_control_db(const std::filesystem::path& file, const std::vector<RecordChanges>& history) {
  if (history.empty() || !history.front().is_complete)
    return fail(ErrorCode::kCorrupt, "the copy of the state does not begin with a complete state");
  const auto remove_database = [](const std::string& path) {
    for (const char* suffix : {"", "-wal", "-shm"}) ::unlink((path + suffix).c_str());
  };
  const std::string scratch = file.string() + ".new";
  remove_database(scratch);
  const Result<Bytes> image = [&]() -> Result<Bytes> {
    RecordStore store;
    HELIUM_TRY(store.open(scratch, true));
    for (const RecordChanges& changes : history) HELIUM_TRY(store.replay(changes));
    return store.image();
  }();
  remove_database(scratch);
  if (!image) return fail(image.error());
  remove_database(file.string());  // SQLite would apply the log of an earlier database to the new one.
  HELIUM_TRY(write_durable(file, *image));
  return ::chmod(file.c_str(), 0600) == 0 ? Status() : fail_errno("set the permissions of control.db", errno);
}

Status move_to_etcd(const std::filesystem::path& dir, RecordStore& store) {
  return store.with_commits_blocked([&](const RecordChanges& state) -> Status {
    if (etcd::is_replica(dir)) return {};
    HELIUM_TRY(etcd::create_log(etcd::Client(dir), etcd::shared_epoch(dir), state));
    return etcd::mark_as_replica(dir);
  });
}

Status catch_up_to(const std::filesystem::path& dir, RecordStore& store, Revision head) {
  while (true) {
    HELIUM_ASSIGN(const Revision revision, store.revision());
    if (revision >= head) return {};
    HELIUM_ASSIGN(const std::vector<RecordChanges> commits, etcd::read_commits_after(etcd::Client(dir), revision));
    if (commits.empty()) return etcd_lacks_commits(revision + 1);
    for (const RecordChanges& changes : commits) HELIUM_TRY(store.follow(changes));
  }
}

Status catch_up(const std::filesystem::path& dir, RecordStore& store) {
  // Read the store first. Each of its commits was in etcd before.
  HELIUM_ASSIGN(const Revision revision, store.revision());
  HELIUM_ASSIGN(const etcd::LogStatus status, etcd::read_status(etcd::Client(dir)));
  if (!status.head || *status.head < revision) return etcd_lacks_commits(revision);
  return catch_up_to(dir, store, *status.head);
}

Result<RecordChanges> stream_changes(RecordStore& store, Revision since,
                                     const std::function<void(std::string_view)>& write,
                                     bool (*omits)(const Document&)) {
  bool has_head = false;
  const auto write_document = [&](const RecordChanges& head, const Document& document) {
    if (omits != nullptr && omits(document)) return;
    write(std::exchange(has_head, true) ? "," : encode_head(head));
    write(encode_written(document));
  };
  HELIUM_ASSIGN(RecordChanges changes, store.changes_since(since, {}, write_document));
  write(has_head ? "]}" : encode_changes(changes));
  return changes;
}

}  // namespace helium::state
