// RecordStore is the interface to the control plane's whole state: a set of documents with one revision counter.
//
// SQLite implements it (sqlite/sqlite_record_store.h). It needs no more than etcd offers: a transaction that compares a
// revision, deletion of a key prefix, and a watch. Such a store would answer the lookups from its watched copy.
// record_store_test.cc specifies the behaviour. Stores are thread safe, and many may be open on one state.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/result.h"

namespace helium::state {

// Each commit that has writes raises the revision by one. An empty store has revision 0.
using Revision = int64_t;

struct Document {
  std::string kind, id;  // Together they identify the document.
  // The id of the tenant that the document belongs to, or empty. It is fixed when the document is created. Deleting the
  // tenant also deletes the document.
  std::string owner;
  std::string body;    // UTF-8 text, usually JSON. Storing an empty body removes the document.
  int64_t number = 0;  // A sequence number that the store assigns. The numbers increase and are never reused.
  std::vector<std::string> labels{};  // Words without spaces by which DocumentQuery can find the document.
  friend bool operator==(const Document&, const Document&) = default;

  // Returns the document's key in a key-value store. The keys of a tenant share the prefix "tenants/OWNER/".
  std::string key() const;
  // Returns the write that removes all documents of a tenant. Its key() is their prefix.
  static Document remove_all_of(std::string owner) { return {.owner = std::move(owner)}; }
};

// Selects documents of one kind through an index. At most one of `id`, `owner` and `label` may be set.
struct DocumentQuery {
  std::string kind;
  std::optional<std::string> id{}, owner{}, label{};
  int64_t below = std::numeric_limits<int64_t>::max();  // Selects only documents with a lower number.
  int64_t skip = 0, limit = -1;                         // Counted from the newest document. -1 means no limit.
  // Selects only documents whose JSON body has a field with this name and a lower number. No index helps with this.
  std::optional<std::pair<std::string, int64_t>> field_below{};
};

// What turns the state at an earlier revision into the state at `revision`. Apply `removed` first, then `written`.
struct RecordChanges {
  Revision revision = 0;
  bool is_complete = false;       // If set, `written` is everything, and replaces what the reader had.
  int64_t last_number = 0;        // The highest Document::number assigned so far.
  std::vector<Document> removed;  // They have no body. One without a kind stands for all documents of its owner.
  std::vector<Document> written;  // The current versions, in the order of their numbers.
  friend bool operator==(const RecordChanges&, const RecordChanges&) = default;
};

class RecordStore {
 public:
  virtual ~RecordStore() = default;

  // Returns the changes after revision `since`, limited to `kinds` unless that is empty. Returns everything if `since`
  // is 0, or if the store no longer knows the removals since then.
  // If `on_written` is set, it gets the written documents one by one, with the other fields of the result, and
  // `written` stays empty. It must not use the store.
  using OnWritten = std::function<void(const RecordChanges&, const Document&)>;
  virtual Result<RecordChanges> changes_since(Revision since, const std::vector<std::string>& kinds = {},
                                              const OnWritten& on_written = {}) = 0;
  // Waits until the revision differs from `since` or the timeout has passed, and returns the revision.
  virtual Result<Revision> watch(Revision since, std::chrono::milliseconds timeout) = 0;
  // Applies `writes` in order, atomically and durably, and returns the new revision. If `expected` is set and
  // changes_since(*expected, kinds) would report a change, returns kExists and changes nothing.
  virtual Result<Revision> commit(std::optional<Revision> expected, const std::vector<Document>& writes,
                                  const std::vector<std::string>& kinds = {}) = 0;
  // Returns the matching documents, newest first.
  virtual Result<std::vector<Document>> select(const DocumentQuery& query) = 0;

  Result<RecordChanges> load_all() { return changes_since(0); }
  Result<Revision> revision() { return watch(-1, {}); }
};

// Convert between RecordChanges and JSON, for a copy outside the store. Decoding fails with kCorrupt or
// kUnsupportedVersion.
std::string encode_changes(const RecordChanges& changes);
Result<RecordChanges> decode_changes(std::string_view text);

// Passes encode_changes(store.changes_since(since)) to `write` in pieces, and holds only one document in memory.
// Returns the changes without `written`.
Result<RecordChanges> stream_changes(RecordStore& store, Revision since,
                                     const std::function<void(std::string_view)>& write);

}  // namespace helium::state
