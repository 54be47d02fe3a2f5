#include "pageserver/layer/files/vectored_read.h"

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/files/layer_reader.h"
#include "pageserver/layer/store_reader.h"
#include "pageserver/layer/files/layer_prefetch.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {
namespace {

void finish_in_layer(KeyRead& read) {
  read.is_finished = true;
  read.cached.reset();
}

Status finish_with_error(KeyRead& read, Error error) {
  if (is_retryable(error)) return fail(std::move(error));
  finish_in_layer(read);
  read.status = fail(std::move(error));
  return {};
}

}  // namespace

bool VectoredRead::needs_versions_at(Lsn lsn) const {
  return std::ranges::any_of(keys_, [&](const KeyRead& read) { return read.needs_versions_at(lsn); });
}

Status VectoredRead::search(const StoreSnapshot& snapshot, Lsn at) {
  at_ = at;
  const TimelineIndex& index = snapshot.map->index;
  for (KeyRead& read : keys_) {
    if (read.is_finished || at >= index.retention.cutoff_lsn) continue;
    if (Status retained = check_retained(index, index.retention, {read.key, read.key.next()}, at); !retained)
      HELIUM_TRY(finish_with_error(read, std::move(retained).error()));
  }
  if (at > index.disk_consistent_lsn) {
    search(*snapshot.open);
    for (const auto& layer : snapshot.frozen) search(*layer);
  }
  if (!needs_versions_at(std::min(at, index.disk_consistent_lsn))) return {};
  if (caching_ == Caching::kBypass) prefetch_for_scan(*snapshot.map, keys_, at);
  HELIUM_TRY(search(*snapshot.map, index.layout.level0, keys_));
  for (std::span<KeyRead> remaining = keys_; !remaining.empty();) {
    const KeyPartition& partition = index.layout.partitions[index.layout.partition_of(remaining.front().key)];
    size_t count = 1;
    while (count < remaining.size() && partition.keys.contains(remaining[count].key)) ++count;
    HELIUM_TRY(search(*snapshot.map, partition.stack, remaining.first(count)));
    remaining = remaining.subspan(count);
  }
  return {};
}

void VectoredRead::after_collect(KeyRead& read, bool is_finished) const {
  if (is_finished) finish_in_layer(read);
  read.is_deferred = read.bytes_left < 0 && (keys_.size() > 1 || !read.found.back().will_init);
  if (read.is_deferred && keys_.size() > 1) read.found = std::vector<Version>();
}

void VectoredRead::search(const BlockCache::Block& owner, const DataBlock& block, Lsn after, Lsn at) {
  for (KeyRead& read : keys_) {
    if (!read.needs_versions_at(at)) continue;
    const VersionQuery query = read.query(after, at, until_);
    bool is_finished = false;
    for (size_t i = block.upper_bound({read.key, query.at}); i-- > 0 && !is_finished;) {
      const EntryView entry = block.entry(i);
      if (entry.position.key != read.key || entry.position.lsn <= query.after) break;
      read.found.push_back({entry.position.lsn, entry.kind, entry.will_init, SharedBytes(owner, entry.value)});
      is_finished = query.ends_at(read.found.back());
    }
    after_collect(read, is_finished);
  }
}

void VectoredRead::search(const MemLayer& layer) {
  for (KeyRead& read : keys_) {
    if (read.needs_versions_at(at_)) after_collect(read, layer.collect(read.query(Lsn(), at_, until_), read.found));
  }
}

Status VectoredRead::search(const LayerMap& map, const std::vector<LayoutEntry>& stack, std::span<KeyRead> keys) {
  const std::span<const LayoutEntry> entries = entries_for(stack, at_);
  for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
    const bool is_image = entry->covers.is_image();
    // If this image layer is newer than a key's entry in the version cache, discard that entry. The key may have been
    // deleted in between, which an image layer shows only by omitting the key.
    for (KeyRead& read : keys) {
      if (is_image && read.needs_versions_at(entry->covers.last_lsn())) read.cached.reset();
    }
    if (entry->layer) HELIUM_TRY(search(map, *entry, keys));
    for (KeyRead& read : keys) read.is_finished |= is_image;
  }
  return {};
}

Status VectoredRead::search(const LayerMap& map, const LayoutEntry& entry, std::span<KeyRead> keys) {
  const Lsn at = std::min(at_, entry.covers.last_lsn());
  if (ReadTierLimit::includes(ReadTier::kObjectStore)) HELIUM_TRY(prefetch_for_lookup(map, entry, keys, at_));
  std::optional<LayerReader> file;
  filter_matches_.clear();
  for (KeyRead& read : keys) {
    if (!read.needs_versions_at(at) || !entry.covers.keys.contains(read.key)) continue;
    if (!file) file.emplace(*map.file_of(entry), caching_);
    Result<bool> may_contain = file->may_contain(read.hash);
    if (!may_contain)
      HELIUM_TRY(finish_with_error(read, std::move(may_contain).error()));
    else if (*may_contain)
      filter_matches_.push_back(&read);
    else
      ++read.files_skipped;
  }
  if (filter_matches_.size() > 1) {
    std::vector<Position> positions;
    positions.reserve(filter_matches_.size());
    for (const KeyRead* read : filter_matches_) positions.push_back({read->key, at});
    HELIUM_TRY(file->read_ahead(positions));
  }
  for (KeyRead* read : filter_matches_) {
    ++read->files_visited;
    Result<bool> is_finished = file->collect(read->query(entry.covers.floor_lsn(), at, until_), read->found);
    if (!is_finished)
      HELIUM_TRY(finish_with_error(*read, std::move(is_finished).error()));
    else
      after_collect(*read, *is_finished);
  }
  return {};
}

}  // namespace helium::layer
