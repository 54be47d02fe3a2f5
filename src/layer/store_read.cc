#include <algorithm>

#include "layer/store_impl.h"

namespace helium::layer {
namespace {

// One key's way down through the layers. Each step says whether the query has its answer.
struct KeyRead {
  VersionQuery query;
  std::vector<Version> found;
  uint64_t visited = 0, skipped = 0;

  Result<bool> through(const StoreSnapshot& snapshot) {
    const TimelineIndex& index = snapshot.map->index;
    if (query.at < index.retention.cutoff_lsn)
      HELIUM_TRY(check_retained(index, index.retention, {query.key, query.key.next()}, query.at));
    if (query.at > index.disk_consistent_lsn) {
      if (!snapshot.open->empty() && snapshot.open->collect(query, found)) return true;
      for (const auto& layer : snapshot.frozen) {
        if (layer->collect(query, found)) return true;
      }
    }
    HELIUM_ASSIGN(const bool ended, through(*snapshot.map, index.layout.level0));
    return ended ? true : through(*snapshot.map, index.layout.columns[index.layout.column_of(query.key)].stack);
  }

  Result<bool> through(const LayerMap& map, const std::vector<LayoutEntry>& stack) {
    const std::span<const LayoutEntry> entries = entries_for(stack, query.at);
    for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
      if (entry->layer && entry->covers.keys.contains(query.key)) {
        HELIUM_ASSIGN(const bool ended, through(*map.file_of(*entry), entry->covers));
        if (ended) return true;
      }
      if (entry->covers.is_image()) return true;
    }
    return false;
  }

  Result<bool> through(const LayerFile& file, const LayerRange& covers) {
    HELIUM_ASSIGN(const bool maybe, file.may_contain(query.key));
    ++(maybe ? visited : skipped);
    if (!maybe) return false;
    VersionQuery covered = query;
    covered.at = std::min(query.at, covers.last_lsn());
    covered.after = std::max(query.after, covers.floor_lsn());
    return file.collect(covered, found);
  }
};

}  // namespace

Result<std::vector<Version>> StoreImpl::read(VersionQuery query) const {
  KeyRead read{query};
  size_t ancestors = 0;
  for (const StoreImpl* store = this;; store = store->ancestor_.get(), ++ancestors) {
    HELIUM_ASSIGN(const bool ended, read.through(*store->state_->snapshot()));
    if (ended || !store->ancestor_) break;
    read.query.at = std::min(read.query.at, store->start_lsn_);
  }
  auto& by_files = options_.counters->reads_by_files;
  by_files[std::min(read.visited + read.skipped, by_files.size() - 1)].fetch_add(1, std::memory_order_relaxed);
  layers_visited_.fetch_add(read.visited, std::memory_order_relaxed);
  filter_skips_.fetch_add(read.skipped, std::memory_order_relaxed);
  if (ancestors >= options_.limits.deep_ancestors && ++deep_reads_ % options_.limits.deep_reads == 0) job_task_.wake();
  return std::move(read.found);
}

Result<std::vector<Version>> StoreImpl::get_versions(const Key& key, Lsn at, const IsKnown& is_known) const {
  return read({key, at, Lsn(), Until::kWillInit, is_known ? &is_known : nullptr});
}

Result<std::optional<Version>> StoreImpl::get_latest(const Key& key, Lsn at) const {
  HELIUM_ASSIGN(std::vector<Version> found, read({key, at, Lsn(), Until::kFirst}));
  if (found.empty()) return std::optional<Version>();
  return std::optional<Version>(std::move(found.front()));
}

Result<std::vector<Version>> StoreImpl::list_versions(const Key& key, Lsn after, Lsn at) const {
  return read({key, at, after, Until::kAll});
}

}  // namespace helium::layer
