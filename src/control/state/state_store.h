// StateStore reads and writes control.db, which holds tenants, timelines, and JSON documents for everything else
// (docs/formats/control_db.md).
//
// It caches the tenants, so it reads only the rows that other writers changed and writes only the rows that the caller
// changed. Not thread safe, but any number of stores may be open on one file. Errors: those of sqlite.h, and kTooNew.
#pragma once

#include <limits>

#include "control/state/config.h"
#include "control/state/sqlite/sqlite.h"

namespace helium::state {

struct Document {
  std::string kind, id;
  // The id of the tenant that the document belongs to, or empty. Deleting the tenant also deletes the document.
  std::string owner;
  std::string body;    // JSON. Storing an empty body removes the document.
  int64_t number = 0;  // A sequence number that the store assigns. The numbers increase and are never reused.
};

// Documents of these kinds use a timeline id as their id, and are deleted with that timeline.
inline constexpr const char* kCatalogKind = "catalog";
inline constexpr const char* kRemovedEndpointsKind = "removed_endpoints";

// The changes of one commit. A new timeline has no `before`, and a removed one has no `after`.
struct StateChanges {
  struct Timeline {
    TenantId tenant;
    std::optional<TimelineConfig> before, after;
  };
  std::vector<TenantId> tenants;
  std::vector<Timeline> timelines;
};

class StateStore {
 public:
  Status open(const std::filesystem::path& file, bool may_create);
  bool can_write() const { return db_.can_write(); }

  // Loads `tenants`, `default_tenant` and `deletions` of `config` from control.db. If `is_unmodified` is set, the
  // tenants in `config` must be as the last load() or store() left them, and only the changes of other writers are
  // copied.
  Status load(ClusterConfig& config, bool is_unmodified = false);
  // Stores `tenants`, `default_tenant` and `deletions` of `config`, together with `documents`, in one commit. Returns
  // kExists if another writer has stored since load().
  Result<StateChanges> store(const ClusterConfig& config, const std::vector<Document>& documents);

  // Checks the database's pages, then returns the bytes of a file that can replace control.db.
  Result<Bytes> image();

  // Returns kNotFound if there is no such document.
  Result<Document> find(const std::string& kind, const std::string& id);
  // Lists up to `limit` documents (-1 for all) of this kind and owner whose Document::number is less than `below`,
  // newest first.
  Result<std::vector<Document>> list(const std::string& kind, const std::string& owner, int64_t limit = -1,
                                     int64_t below = std::numeric_limits<int64_t>::max());
  Result<std::vector<Document>> list_all(const std::string& kind) { return select("kind = ?", {kind}); }
  // Writes the documents in one commit, replacing those with the same kind and id.
  Status put(const std::vector<Document>& documents);
  // Removes the documents whose JSON field `field` holds a number less than `minimum`.
  Status remove_below(const std::string& kind, const std::string& field, int64_t minimum);

 private:
  Status create_tables();
  // Brings the cached state up to date with control.db, and lists the differences in `changes`. If all rows had to be
  // reread, `changes` is left unset.
  Status read_changes(std::optional<StateChanges>& changes);
  Status write_changes(const ClusterConfig& config, StateChanges& changes);
  Status write_documents(const std::vector<Document>& documents);
  Result<std::vector<Document>> select(const std::string& condition, const std::vector<SqlValue>& values);

  Sqlite db_;
  int64_t revision_ = 0;  // The revision that `stored_` reflects.
  ClusterConfig stored_;
};

}  // namespace helium::state
