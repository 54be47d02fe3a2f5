// StateStore maps tenants and timelines to the documents of a RecordStore, and gives access to all other documents
// (docs/formats/control_db.md).
//
// It caches the tenants, so it reads only what other writers changed and writes only what the caller changed. load()
// and store() are not thread safe, but any number of stores may be open on one file. Errors: those of the RecordStore.
#pragma once

#include <functional>
#include <limits>
#include <map>

#include "common/state/config.h"
#include "control/store/record_store.h"

namespace helium::state {

inline constexpr const char* kTenantKind = "tenant";
inline constexpr const char* kTimelineKind = "timeline";
inline constexpr const char* kEndpointKind = "endpoint";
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
  std::vector<std::string> endpoints;  // The names of the endpoints that were written.
};

// A set of tenants. If it has no value, it stands for all tenants.
using TenantScope = std::optional<std::set<TenantId>>;

class StateStore {
 public:
  Status open(const std::filesystem::path& file, bool may_create) {
    file_ = file;
    return records_.open(file, may_create);
  }
  bool can_write() const { return records_.can_write(); }
  // Checks the database's pages, then returns the bytes of a file that can replace control.db.
  Result<Bytes> image() { return records_.image(); }
  RecordStore& records() { return records_; }

  // Loads `tenants`, `default_tenant` and `deletions` of `config`. The tenants outside `modified` must be as the last
  // load() or store() left them. For those, only the changes of other writers are copied.
  Status load(ClusterConfig& config, const TenantScope& modified = std::nullopt);
  // Stores `default_tenant`, `deletions` and the `modified` tenants of `config`, together with `documents`, in one
  // commit. Returns kExists if another writer has changed any of these fields or any tenant since load(). If a
  // timeline changes, the commit also has the documents that `derive` returns.
  Result<StateChanges> store(const ClusterConfig& config, std::vector<Document> documents,
                             const TenantScope& modified = std::nullopt,
                             const std::function<std::vector<Document>(const StateChanges&)>& derive = {});
  // Returns the revision that the last load() or store() has reached, or 0 if it failed.
  Revision loaded_revision() const { return revision_; }
  const SharedList<TenantConfig>& cached_tenants() const { return stored_.tenants; }
  // Replaces the cache with that of another store on the same file. Both then share the memory of the tenants.
  void share_cache_of(StateStore& source);
  // Returns the current timeline of the branch with this Branch::id, or kNotFound.
  Result<TenantTimelineId> find_branch(const std::string& branch_id);
  // Returns the pageservers that the loaded tenants are on or are moving to.
  std::vector<uint64_t> used_pageservers() const;

  // Returns kNotFound if there is no such document.
  Result<Document> find(const std::string& kind, const std::string& id);
  // Lists up to `limit` documents (-1 for all) of this kind and owner whose Document::number is less than `below`,
  // newest first.
  Result<std::vector<Document>> list(const std::string& kind, const std::string& owner, int64_t limit = -1,
                                     int64_t below = std::numeric_limits<int64_t>::max());
  Result<std::vector<Document>> list_all(const std::string& kind);  // Sorted by id.
  // Writes the documents in one commit, replacing those with the same kind and id.
  Status put(const std::vector<Document>& documents);
  // Removes the documents whose JSON field `field` holds a number less than `minimum`.
  Status remove_below(const std::string& kind, const std::string& field, int64_t minimum);

 private:
  // Applies removed or written documents to stored_, and keeps pageserver_uses_ up to date.
  Status apply_to_cache(const std::vector<Document>& documents, bool are_new = false);
  // Returns true if stored_ cannot have the timeline, which saves a search through all branches of its tenant.
  bool is_new_timeline(const Document& document) const {
    return document.kind == kTimelineKind && last_number_ && document.number > *last_number_;
  }

  std::filesystem::path file_;
  RecordStore records_;
  Revision revision_ = 0;               // The revision that `stored_` reflects.
  std::optional<int64_t> last_number_;  // The highest Document::number at that revision. A commit does not return it.
  ClusterConfig stored_;
  std::map<uint64_t, int64_t> pageserver_uses_;  // How often the tenants in stored_ refer to each pageserver.
};

// Returns the tenants of `scope` that exist.
std::vector<const TenantConfig*> tenants_in(const ClusterConfig& config, const TenantScope& scope);

}  // namespace helium::state
