// The documents of which the state consists, and changes to them, as plain values (docs/formats/control_db.md).

#pragma once

#include <cstdint>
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

// Convert between RecordChanges and JSON, for a copy outside the store. Decoding fails with kCorrupt or
// kUnsupportedVersion.
std::string encode_changes(const RecordChanges& changes);
Result<RecordChanges> decode_changes(std::string_view text);

// These return pieces of encode_changes(): the text before the first written document, and one such document. A JSON
// value of a whole state would take several times its size.
std::string encode_head(const RecordChanges& changes);
std::string encode_written(const Document& document);

}  // namespace helium::state
