// The RecordStore of a cluster on one machine, which is the file control.db (docs/formats/control_db.md).
//
// Thread safe. Errors: those of sqlite.h, and kTooNew.
#pragma once

#include "common/base/threads/mutex.h"
#include "control/state/record_store.h"
#include "control/state/sqlite/sqlite.h"

namespace helium::state {

class SqliteRecordStore final : public RecordStore {
 public:
  // A reader whose revision is older than this many commits may get everything instead of the changes.
  static constexpr Revision kRetainedRevisions = 10'000;

  explicit SqliteRecordStore(Revision retained_revisions = kRetainedRevisions) : retained_(retained_revisions) {}
  // Opens the file, and converts it in one transaction if it has an earlier format.
  Status open(const std::filesystem::path& file, bool may_create);
  bool can_write() const;

  Result<RecordChanges> changes_since(Revision since, const std::vector<std::string>& kinds = {}) override;
  Result<Revision> watch(Revision since, std::chrono::milliseconds timeout) override;
  Result<Revision> commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                          const std::vector<std::string>& kinds = {}) override;
  Result<std::vector<Document>> select(const DocumentQuery& query) override;

  // Applies changes that another store returned, and adopts their revision and document numbers.
  Status replay(const RecordChanges& changes);
  // Checks the database's pages, then returns the bytes of a file that can replace control.db.
  Result<Bytes> image();

 private:
  Status upgrade(int64_t version) REQUIRES(mutex_);
  Status convert_rows(const char* table, const char* kind) REQUIRES(mutex_);
  Result<RecordChanges> read_changes(Revision since, const std::vector<std::string>& kinds) REQUIRES(mutex_);
  Status read_documents(const std::string& sql, const std::vector<SqlValue>& values, std::vector<Document>& found)
      REQUIRES(mutex_);
  // Writes or removes a document. A new one gets the next number if `number` is 0.
  Status write(const Document& document, Revision revision, int64_t number = 0) REQUIRES(mutex_);

  const Revision retained_;
  mutable Mutex mutex_;
  Sqlite db_ GUARDED_BY(mutex_);
};

// Creates `file` atomically with the state that `history` describes: a complete set of changes, followed by
// later changes in order. An existing file is removed first, and no process may have it open.
Status create_control_db(const std::filesystem::path& file, const std::vector<RecordChanges>& history);

}  // namespace helium::state
