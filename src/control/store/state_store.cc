#include "control/store/state_store.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/failpoint.h"
#include "control/store/sqlite/state_columns.h"

namespace helium::state {
namespace {

constexpr const char* kClusterKind = "cluster";
const std::vector<std::string> kCachedKinds{kClusterKind, kTenantKind, kTimelineKind};

bool is_cached(const Document& document) {
  return document.kind.empty() || std::ranges::count(kCachedKinds, document.kind) > 0;
}

// Applies one cached document, or its removal, to `config`. With `is_new`, `config` is known not to have it yet.
Status apply_document(const Document& document, ClusterConfig& config, bool is_new) {
  if (document.kind == kClusterKind) {
    HELIUM_ASSIGN(ClusterRecord decoded, decode_columns<ClusterRecord>(document.body));
    config.default_tenant = decoded.default_tenant;
    config.deletions = std::move(decoded.deletions);
    return {};
  }
  const Result<TenantId> id = parse_tenant_id(document.owner);
  TenantConfig* tenant = id && !(is_new && document.kind == kTenantKind) ? config.find_tenant(*id) : nullptr;
  if (document.body.empty()) {
    if (tenant == nullptr) return {};
    if (document.kind == kTimelineKind) {
      const auto timeline = parse_timeline_id(document.id.substr(document.id.find('/') + 1));
      tenant->timelines.erase_if([&](const TimelineConfig& each) { return timeline == each.id; });
    } else {
      const std::optional<TenantId> default_tenant = config.default_tenant;  // It has a document of its own.
      config.remove_tenant(*id);
      config.default_tenant = default_tenant;
    }
  } else if (document.kind == kTenantKind) {
    HELIUM_ASSIGN(TenantConfig decoded, decode_columns<TenantConfig>(document.body));
    if (tenant != nullptr) decoded.timelines = std::move(tenant->timelines);
    (tenant != nullptr ? *tenant : config.tenants.emplace_back()) = std::move(decoded);
  } else {
    if (tenant == nullptr)
      return fail(ErrorCode::kCorrupt, fmt::format("control.db has timeline {} without its tenant", document.id));
    HELIUM_ASSIGN(TimelineConfig decoded, decode_columns<TimelineConfig>(document.body));
    TimelineConfig* old = is_new ? nullptr : tenant->find_timeline(decoded.id);
    (old != nullptr ? *old : tenant->timelines.emplace_back()) = std::move(decoded);
  }
  return {};
}

// Calls action(before, after) for each element of either list, with null for a missing side. New elements come last. An
// element that has moved in the list counts as removed and then as new.
template <typename List, typename Act>
void for_each_pair(const List& before, const List& after, Act action) {
  size_t next = 0;
  for (const auto& old : before)
    action(&old, next < after.size() && after[next].id == old.id ? &after[next++] : nullptr);
  while (next < after.size()) action(nullptr, &after[next++]);
}

// Appends the writes that turn `old_tenant` into `new_tenant`. One of the two may be null.
void diff_tenant(const ClusterConfig& config, const TenantConfig* old_tenant, const TenantConfig* new_tenant,
                 std::vector<Document>& writes, StateChanges& changes) {
  if (old_tenant == new_tenant || (old_tenant && new_tenant && *old_tenant == *new_tenant)) return;
  const TenantId id = (new_tenant ? new_tenant : old_tenant)->id;
  const std::string owner = to_string(id), body = new_tenant ? encode_columns(*new_tenant) : "";
  const bool is_removed = config.find_tenant(id) == nullptr;
  if (!old_tenant || body != encode_columns(*old_tenant)) {
    changes.tenants.push_back(id);
    writes.push_back(is_removed ? Document::remove_all_of(owner) : Document{kTenantKind, owner, owner, body});
  }
  const SharedList<TimelineConfig> none;
  for_each_pair(old_tenant ? old_tenant->timelines : none, new_tenant ? new_tenant->timelines : none,
                [&](const TimelineConfig* before, const TimelineConfig* after) {
                  if (before == after || (before && after && *before == *after)) return;
                  changes.timelines.push_back({id, before ? std::optional(*before) : std::nullopt,
                                               after ? std::optional(*after) : std::nullopt});
                  if (is_removed) return;
                  const std::string timeline = to_string((after ? after : before)->id);
                  if (!after && !config.find_timeline({id, before->id}))
                    writes.insert(writes.end(), {{kCatalogKind, timeline}, {kRemovedEndpointsKind, timeline}});
                  writes.push_back({kTimelineKind, owner + "/" + timeline, owner, after ? encode_columns(*after) : ""});
                  if (after) writes.back().labels = {branch_label(after->branch.id)};
                });
}

// Undoes the caller's changes to the tenants in `modified`. Returns false if one of them was added or removed.
bool reset_tenants(const ClusterConfig& stored, const std::set<TenantId>& modified, ClusterConfig& config) {
  if (stored.tenants.size() != config.tenants.size()) return false;
  for (const TenantId& id : modified) {
    const TenantConfig* original = stored.find_tenant(id);
    TenantConfig* copy = config.find_tenant(id);
    if ((original == nullptr) != (copy == nullptr)) return false;
    if (copy != nullptr && *copy != *original) *copy = *original;
  }
  return true;
}

}  // namespace

Status StateStore::apply_to_cache(const std::vector<Document>& documents, bool are_new) {
  for (const Document& document : documents) {
    if (!is_cached(document)) continue;
    const auto count_uses = [&](int64_t step) {
      if (!document.kind.empty() && document.kind != kTenantKind) return;
      const TenantConfig* tenant = stored_.find_tenant(parse_tenant_id(document.owner).value_or(TenantId()));
      if (tenant == nullptr) return;
      for (const ShardConfig& shard : tenant->shards) {
        pageserver_uses_[shard.pageserver] += step;
        pageserver_uses_[shard.destination()] += step;
      }
    };
    if (!are_new) count_uses(-1);
    HELIUM_TRY(apply_document(document, stored_, are_new || is_new_timeline(document)));
    count_uses(1);
  }
  return {};
}

Result<TenantTimelineId> StateStore::find_branch(const std::string& branch_id) {
  HELIUM_ASSIGN(const std::vector<Document> found,
                records().select({.kind = kTimelineKind, .label = branch_label(branch_id)}));
  if (found.empty()) return fail(ErrorCode::kNotFound, "branch not found");
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(found.front().owner));
  HELIUM_ASSIGN(const TimelineConfig timeline, decode_columns<TimelineConfig>(found.front().body));
  return TenantTimelineId{tenant, timeline.id};
}

std::vector<uint64_t> StateStore::used_pageservers() const {
  std::vector<uint64_t> ids;
  for (const auto& [id, uses] : pageserver_uses_) {
    if (uses > 0) ids.push_back(id);
  }
  return ids;
}

void StateStore::share_cache_of(StateStore& source) {
  source.stored_.tenants.share();
  stored_ = ClusterConfig(source.stored_);
  revision_ = source.revision_;
  last_number_ = source.last_number_;
  pageserver_uses_ = source.pageserver_uses_;
}

Status StateStore::load(ClusterConfig& config, const TenantScope& modified) {
  HELIUM_ASSIGN(const RecordChanges changes, records().changes_since(revision_, kCachedKinds));
  const bool is_incremental = !changes.is_complete && modified && reset_tenants(stored_, *modified, config);
  revision_ = 0;  // After an error, the next call reads everything.
  if (changes.is_complete) {
    stored_ = {};
    pageserver_uses_.clear();
  }
  for (const std::vector<Document>* documents : {&changes.removed, &changes.written}) {
    HELIUM_TRY(apply_to_cache(*documents, changes.is_complete));
    if (!is_incremental) continue;
    for (const Document& document : *documents) HELIUM_TRY(apply_document(document, config, is_new_timeline(document)));
  }
  revision_ = changes.revision;
  last_number_ = changes.last_number;
  if (!is_incremental) config.tenants = stored_.tenants;
  config.default_tenant = stored_.default_tenant;
  config.deletions = stored_.deletions;
  return {};
}

Result<StateChanges> StateStore::store(const ClusterConfig& config, std::vector<Document> documents,
                                       const TenantScope& modified,
                                       const std::function<std::vector<Document>(const StateChanges&)>& derive) {
  StateChanges changes;
  for (const Document& document : documents) {
    if (document.kind == kEndpointKind && !document.body.empty()) changes.endpoints.push_back(document.id);
  }
  const auto diff = [&](const TenantConfig* before, const TenantConfig* after) {
    if (before || after) diff_tenant(config, before, after, documents, changes);
  };
  // Adding or removing a tenant is rare, and the order of the tenants matters then.
  if (modified && config.tenants.size() == stored_.tenants.size()) {
    for (const TenantId& id : *modified) diff(stored_.find_tenant(id), config.find_tenant(id));
    // The tests set this failpoint, because a change to another tenant would be lost silently.
    const bool checks_scope = failpoint_is_set(Failpoint::kCheckState);
    for (size_t i = 0; checks_scope && i < config.tenants.size(); ++i)
      CHECK(modified->contains(config.tenants[i].id) || config.tenants[i] == stored_.tenants.at(i));
  } else {
    for_each_pair(stored_.tenants, config.tenants, diff);
  }
  if (config.default_tenant != stored_.default_tenant || config.deletions != stored_.deletions)
    documents.push_back(
        {kClusterKind, kClusterKind, "", encode_columns(ClusterRecord{config.default_tenant, config.deletions})});
  if (derive && !changes.timelines.empty()) std::ranges::move(derive(changes), std::back_inserter(documents));
  HELIUM_ASSIGN(const Revision committed, records().commit(revision_, documents, kCachedKinds));
  revision_ = 0;
  last_number_.reset();
  HELIUM_TRY(apply_to_cache(documents));
  revision_ = committed;
  return changes;
}

Status StateStore::put(const std::vector<Document>& documents) {
  // A database that was opened on a full disk is read-only. The caller may have freed space since.
  if (StateStore reopened; !can_write() && reopened.open(file_, false) && reopened.can_write())
    return reopened.put(documents);
  HELIUM_TRY(records().commit(std::nullopt, documents));
  return {};
}

Result<Document> StateStore::find(const std::string& kind, const std::string& id) {
  HELIUM_ASSIGN(std::vector<Document> found, records().select({.kind = kind, .id = id}));
  if (found.empty()) return fail(ErrorCode::kNotFound, fmt::format("there is no {} '{}'", kind, id));
  return std::move(found.front());
}

Result<std::vector<Document>> StateStore::list(const std::string& kind, const std::string& owner, int64_t limit,
                                               int64_t below) {
  return records().select({.kind = kind, .owner = owner, .below = below, .limit = limit});
}

Result<std::vector<Document>> StateStore::list_all(const std::string& kind) {
  HELIUM_ASSIGN(std::vector<Document> found, records().select({.kind = kind}));
  std::ranges::sort(found, {}, &Document::id);
  return found;
}

Status StateStore::remove_below(const std::string& kind, const std::string& field, int64_t minimum) {
  HELIUM_ASSIGN(std::vector<Document> found, records().select({.kind = kind, .field_below = {{field, minimum}}}));
  for (Document& document : found) document.body.clear();
  return put(found);
}

std::vector<const TenantConfig*> tenants_in(const ClusterConfig& config, const TenantScope& scope) {
  std::vector<const TenantConfig*> tenants;
  if (!scope) {
    for (const TenantConfig& tenant : config.tenants) tenants.push_back(&tenant);
    return tenants;
  }
  for (const TenantId& id : *scope) {
    if (const TenantConfig* tenant = config.find_tenant(id)) tenants.push_back(tenant);
  }
  return tenants;
}

}  // namespace helium::state
