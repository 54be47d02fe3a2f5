#include "control/store/tenants/tenant_watch.h"

namespace helium::state {

TenantScope TenantWatch::take_changes(const Cluster& cluster) {
  // The store may be ahead of `cluster.config`. The next call then reports those changes again.
  const Revision since = std::exchange(revision_, cluster.state().loaded_revision());
  if (since == 0 || since > revision_) return std::nullopt;
  std::set<TenantId> changed;
  if (since == revision_) return changed;
  const Result<RecordChanges> changes = cluster.state().records().changes_since(since, {kTenantKind, kTimelineKind});
  if (!changes || changes->is_complete) return std::nullopt;
  for (const std::vector<Document>* documents : {&changes->removed, &changes->written}) {
    for (const Document& document : *documents) changed.insert(parse_tenant_id(document.owner).value_or(TenantId()));
  }
  return changed;
}

const std::set<TenantId>& TenantFilter::matches(const Cluster& cluster) {
  const TenantScope changed = watch_.take_changes(cluster);
  std::erase_if(matches_, [&](const TenantId& id) { return !changed || changed->contains(id); });
  for (const TenantConfig* tenant : tenants_in(cluster.config, changed)) {
    if (condition_(*tenant)) matches_.insert(tenant->id);
  }
  return matches_;
}

}  // namespace helium::state
