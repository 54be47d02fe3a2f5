// The RecordStore in the file control.db (docs/formats/control_db.md).
//
// In a cluster with several control nodes, the file is a replica of the state in etcd. commit() then stores each change
// in etcd before it stores it in the file, and fails with kUnavailable unless this machine is the leader.
//
// Thread safe. Errors: those of sqlite.h, and kUnsupportedVersion.
#pragma once

#include <cstdint>
#include <filesystem>

#include "common/base/threads/mutex.h"
#include "control/store/record_store.h"
#include "control/store/sqlite/sqlite.h"

namespace helium::state {

class SqliteRecordStore final : public RecordStore {
 public:
  // A reader whose revision is older than this many commits may get everything instead of the changes.
  static constexpr Revision kRetainedRevisions = 10'000;

  explicit SqliteRecordStore(Revision retained_revisions = kRetainedRevisions) : retained_(retained_revisions) {}
  // Opens the file, and creates the tables if it is empty. A file in another format is refused and is not changed.
  Status open(const std::filesystem::path& file, bool may_create);
  bool can_write() const;

  Result<RecordChanges> changes_since(Revision since, const std::vector<std::string>& kinds = {},
                                      const OnWritten& on_written = {}) override;
  Result<Revision> watch(Revision since, std::chrono::milliseconds timeout) override;
  Result<Revision> commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                          const std::vector<std::string>& kinds = {}) override;
  Result<std::vector<Document>> select(const DocumentQuery& query) override;

  // Applies changes that another store returned, and adopts their revision and document numbers.
  Status replay(const RecordChanges& changes);
  // Applies the commit that follows this store's revision in another store, or a complete state. Does nothing if this
  // store has that revision already. Unlike after replay(), readers can still ask for the changes alone.
  Status follow(const RecordChanges& changes);
  // Calls `work` with the complete state. No process can commit until it returns.
  Status with_commits_blocked(const std::function<Status(const RecordChanges&)>& work);
  // Checks the database's pages, then returns the bytes of a file that can replace control.db.
  Result<Bytes> image();

 private:
  Status adopt_changes(const RecordChanges& changes, bool keeps_removals) REQUIRES(mutex_);
  Status set_revision(Revision revision) REQUIRES(mutex_);
  Result<Revision> try_commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                              const std::vector<std::string>& kinds, bool& is_behind);
  Status create_tables() REQUIRES(mutex_);
  Result<RecordChanges> read_changes(Revision since, const std::vector<std::string>& kinds,
                                     const OnWritten& on_written = {}) REQUIRES(mutex_);
  Status read_documents(const std::string& sql, const std::vector<SqlValue>& values, std::vector<Document>& found)
      REQUIRES(mutex_);
  // Writes or removes a document. A new one gets the next number if `number` is 0.
  Status write(const Document& document, Revision revision, int64_t number = 0) REQUIRES(mutex_);

  const Revision retained_;
  std::filesystem::path dir_;  // The directory of the file. Only open() sets it.
  mutable Mutex mutex_;
  Sqlite db_ GUARDED_BY(mutex_);
};

// Creates `file` atomically with the state that `history` describes: a complete set of changes, followed by
// later changes in order. An existing file is removed first, and no process may have it open.
Status create_control_db(const std::filesystem::path& file, const std::vector<RecordChanges>& history);

// Copies the state to etcd, and makes the store a replica. No commit happens in between.
Status move_to_etcd(const std::filesystem::path& dir, SqliteRecordStore& store);
// Applies the commits up to at least revision `head`. Returns kCorrupt if etcd lacks them.
Status catch_up_to(const std::filesystem::path& dir, SqliteRecordStore& store, Revision head);
// Applies all commits that were finished before the call. Returns kCorrupt if the store has commits that etcd lacks.
Status catch_up(const std::filesystem::path& dir, SqliteRecordStore& store);

}  // namespace helium::state
