// control.db: tenants and timelines, and documents for all else (docs/formats/control_db.md).
//
// It keeps a copy of the tenants, so that it reads only the rows that others have changed, and writes only those that we have.
// Not thread safe; any number of them may be open on one file. Errors: those of sqlite.h, and kTooNew.
#pragma once

#include <limits>

#include "cluster/config.h"
#include "cluster/sqlite.h"

namespace helium::cluster {

struct Document {
  std::string kind, id;
  std::string owner;   // a tenant's id, with which it goes; or empty
  std::string body;    // JSON; to store an empty one is to remove it
  int64_t number = 0;  // given by the store: rises, and is never given again
};

// These have a timeline's id as theirs, and go with it.
inline constexpr const char* kCatalogKind = "catalog";
inline constexpr const char* kRemovedEndpointsKind = "removed_endpoints";

// What a commit has changed. Of something new there is no `before`, of something removed no `after`.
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

  // Tenants, the default one and deletions. `is_untouched`: the tenants of `config` are as the last load() or store() left them,
  // so only what others have changed is copied.
  Status load(ClusterConfig& config, bool is_untouched = false);
  // The same, with `documents`, in one commit. kExists when somebody has stored since load().
  Result<StateChanges> store(const ClusterConfig& config, const std::vector<Document>& documents);

  // A file that can take the place of control.db. Its pages are checked first.
  Result<Bytes> image();

  // kNotFound.
  Result<Document> find(const std::string& kind, const std::string& id);
  // The newest first, from below a number on.
  Result<std::vector<Document>> list(const std::string& kind, const std::string& owner, int64_t limit = -1,
                                     int64_t below = std::numeric_limits<int64_t>::max());
  Result<std::vector<Document>> list_all(const std::string& kind) { return select("kind = ?", {kind}); }
  Status put(const std::vector<Document>& documents);
  // Those whose body has a number below `least` in this field.
  Status remove_below(const std::string& kind, const std::string& field, int64_t least);

 private:
  Status create_tables();
  Status read_changes(std::optional<StateChanges>& changes);  // none: all was read anew
  Status write_changes(const ClusterConfig& config, StateChanges& changes);
  Status write_documents(const std::vector<Document>& documents);
  Result<std::vector<Document>> select(const std::string& condition, const std::vector<SqlValue>& values);

  Sqlite db_;
  int64_t revision_ = 0;  // of `stored_`
  ClusterConfig stored_;
};

}  // namespace helium::cluster
