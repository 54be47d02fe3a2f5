#include "compute/vfs/preload/postgres/new_files.h"

#include <errno.h>
#include <stdlib.h>

#include <new>

#include "common/pg/rel.h"
#include "compute/vfs/preload/auxiliary.h"
#include "compute/vfs/preload/postgres/backend_tasks.h"
#include "compute/vfs/preload/postgres/new_sequences.h"
#include "compute/vfs/preload/process.h"

namespace helium::vfs {
namespace {

// PostgreSQL's XactEvent.
enum class TransactionEvent : int { kCommit = 0, kAbort = 2, kPrepare = 4, kPreCommit = 5, kPrePrepare = 7 };

struct TransactionFunctions {
  void (*register_callback)(void (*callback)(TransactionEvent, void*), void* argument);
  bool (*in_transaction)();
  bool (*in_parallel_mode)();
  uint32_t (*current_xid)();  // Returns the current (sub)transaction's id, or 0 if it has none.
  uint32_t (*assign_xid)();
  void* (*allocate)(void* context, size_t size);
  const char* (*setting)(const char* name, bool missing_ok, bool restrict_privileged);
  void (*begin_insert)();
  void (*register_data)(const void*, uint32_t);
  uint64_t (*insert)(uint8_t rmgr, uint8_t info);
  void* const* transaction_context;
  const uint64_t* last_record_end;  // End LSN of this transaction's last record.
  bool is_complete;

  bool load() {
    return find_symbol(register_callback, "RegisterXactCallback") &&
           find_symbol(in_transaction, "IsTransactionState") && find_symbol(in_parallel_mode, "IsInParallelMode") &&
           find_symbol(current_xid, "GetCurrentTransactionIdIfAny") &&
           find_symbol(assign_xid, "GetCurrentTransactionId") && find_symbol(allocate, "MemoryContextAlloc") &&
           find_symbol(setting, "GetConfigOption") && find_symbol(begin_insert, "XLogBeginInsert") &&
           find_symbol(register_data, "XLogRegisterData") && find_symbol(insert, "XLogInsert") &&
           find_symbol(transaction_context, "TopTransactionContext") && find_symbol(last_record_end, "XactLastRecEnd");
  }
};

struct NewFile {
  MappedPath path;
  const NewFile* next;
};

// The database directory that the transaction created last. PostgreSQL copies a directory by creating the target and
// then listing the source, so the first listing after the creation shows what the directory is for.
struct NewDirectory {
  enum class Use : uint8_t {
    kNone,
    kUnknown,  // PostgreSQL has listed nothing yet. With STRATEGY wal_log it never does.
    kCopy,     // CREATE DATABASE with STRATEGY file_copy
    kMove,     // ALTER DATABASE SET TABLESPACE
  };
  Use use = Use::kNone;
  uint32_t spcnode = 0;
  uint32_t dbnode = 0;
  // XactLastRecEnd when the directory was created. In a move, the next record logs the copy, so a changed value shows
  // that the copy is in WAL.
  uint64_t last_record_end = 0;

  bool contains(const MappedPath& path) const { return path.spcnode == spcnode && path.dbnode == dbnode; }
  bool is_copied() const { return use == Use::kCopy || use == Use::kMove; }
};

struct TransactionFiles {
  const NewFile* created = nullptr;
  NewDirectory directory;
  bool removed_database = false;
};
TransactionFiles g_transaction_files;

void on_transaction_event(TransactionEvent event, void*) {
  const TransactionFiles files = g_transaction_files;
  switch (event) {
    case TransactionEvent::kPreCommit:
    case TransactionEvent::kPrePrepare:
      for (const NewFile* file = files.created; file != nullptr; file = file->next) log_if_sequence(file->path);
      return;
    case TransactionEvent::kCommit:
    case TransactionEvent::kAbort:
    case TransactionEvent::kPrepare: {
      g_transaction_files = {};
      // PostgreSQL does not always flush the WAL record that removes files, because it has already removed them from
      // its own disk. Storage removes them only when it receives the record, so flush it here.
      const bool removes = files.removed_database || (event == TransactionEvent::kAbort && files.created != nullptr);
      // The transaction still holds its locks, and PostgreSQL holds off interrupts, so the wait must be bounded.
      if (removes) flush_wal_with_timeout();
      return;
    }
  }
}

// Returns whether this process is in a transaction. If so, on_transaction_event will be called at its end.
bool watch_transaction() {
  static bool is_registered = false;
  const TransactionFunctions& pg = postgres_symbols<TransactionFunctions>();
  if (!pg.is_complete || !pg.in_transaction()) return false;
  if (!is_registered) pg.register_callback(on_transaction_event, nullptr);
  is_registered = true;
  return true;
}

bool is_first_file_of_relation(const MappedPath& file) {
  return file.kind == PathKind::kRelFile && file.sub == static_cast<uint8_t>(pg::Fork::kMain) && file.segno == 0;
}

// Inserts the record that PostgreSQL writes for the source directory after a successful move.
void log_database_drop(const MappedPath& directory) {
  constexpr uint8_t kRmgrDatabase = 4;
  constexpr uint8_t kDropIn14 = 0x10, kDropFrom15 = 0x20;  // XLOG_DBASE_DROP
  constexpr uint8_t kSpecialRelationUpdate = 0x01;         // XLR_SPECIAL_REL_UPDATE
  const TransactionFunctions& pg = postgres_symbols<TransactionFunctions>();
  const uint8_t drop = atoi(pg.setting("server_version_num", false, false)) < 150000 ? kDropIn14 : kDropFrom15;
  const uint32_t record[] = {directory.dbnode, 1, directory.spcnode};  // xl_dbase_drop_rec with one tablespace
  pg.begin_insert();
  pg.register_data(record, sizeof record);
  pg.insert(kRmgrDatabase, drop | kSpecialRelationUpdate);
}

}  // namespace

void note_unused_file_name(const MappedPath& file, const void* caller) {
  const int saved_errno = errno;
  const TransactionFunctions& pg = postgres_symbols<TransactionFunctions>();
  if (is_first_file_of_relation(file) && watch_transaction() && pg.current_xid() == 0 && !pg.in_parallel_mode() &&
      is_postgres_code(caller)) {
    pg.assign_xid();
  }
  errno = saved_errno;
}

void note_creating_file(const MappedPath& file) {
  if (!is_first_file_of_relation(file) || !watch_transaction()) return;
  // Files of a database directory that is being copied need not be checked for sequences at commit (new_sequences.h).
  // PostgreSQL runs a checkpoint before the copy, so the next nextval() on a copied sequence writes WAL anyway.
  if (g_transaction_files.directory.is_copied() && g_transaction_files.directory.contains(file)) return;
  const TransactionFunctions& pg = postgres_symbols<TransactionFunctions>();
  void* const memory = pg.allocate(*pg.transaction_context, sizeof(NewFile));
  g_transaction_files.created = new (memory) NewFile{file, g_transaction_files.created};
}

void note_creating_database(const MappedPath& directory) {
  if (!watch_transaction()) return;
  g_transaction_files.directory = {NewDirectory::Use::kUnknown, directory.spcnode, directory.dbnode,
                                   *postgres_symbols<TransactionFunctions>().last_record_end};
}

void note_listing_database(const MappedPath& directory) {
  NewDirectory& created = g_transaction_files.directory;
  if (created.use != NewDirectory::Use::kUnknown) return;
  const bool is_move = directory.dbnode == created.dbnode && directory.spcnode != created.spcnode;
  created.use = is_move ? NewDirectory::Use::kMove : NewDirectory::Use::kCopy;
}

void note_removed_database(const MappedPath& directory) {
  if (!watch_transaction()) return;
  g_transaction_files.removed_database = true;
  const NewDirectory& created = g_transaction_files.directory;
  // A successful ALTER DATABASE SET TABLESPACE removes the old directory in a second transaction, which has no id and
  // so writes no commit record. Assign an id, so that a commit record follows the drop record. A branch at a later
  // point in time, which is located by commit records, then contains the drop.
  if (created.use == NewDirectory::Use::kNone) postgres_symbols<TransactionFunctions>().assign_xid();
  // A failed ALTER DATABASE SET TABLESPACE has removed its target directory. Log the drop only if the copy was logged.
  // A standby that replays a drop discards the buffers of the whole database, which is safe only because replay of the
  // copy's record has written them out. If the copy was not logged, storage has nothing to remove anyway.
  if (created.use == NewDirectory::Use::kMove && created.contains(directory) &&
      *postgres_symbols<TransactionFunctions>().last_record_end != created.last_record_end && may_write_wal()) {
    log_database_drop(directory);
  }
}

}  // namespace helium::vfs
