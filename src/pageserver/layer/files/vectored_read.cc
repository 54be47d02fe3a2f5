#include "pageserver/layer/files/vectored_read.h"

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/files/layer_reader.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {
namespace {

void end_in_layer(KeyRead& read) {
  read.has_ended = true;
  read.cached.reset();
}

Status end_with_error(KeyRead& read, Error error) {
  if (may_pass(error)) return fail(std::move(error));
  end_in_layer(read);
  read.status = fail(std::move(error));
  return {};
}

}  // namespace

bool VectoredRead::wants(Lsn lsn) const {
  return std::ranges::any_of(keys_, [&](const KeyRead& read) { return read.wants(lsn); });
}

Status VectoredRead::through(const StoreSnapshot& snapshot, Lsn at) {
  at_ = at;
  const TimelineIndex& index = snapshot.map->index;
  for (KeyRead& read : keys_) {
    if (read.has_ended || at >= index.retention.cutoff_lsn) continue;
    if (Status retained = check_retained(index, index.retention, {read.key, read.key.next()}, at); !retained)
      HELIUM_TRY(end_with_error(read, std::move(retained).error()));
  }
  if (at > index.disk_consistent_lsn) {
    through(*snapshot.open);
    for (const auto& layer : snapshot.frozen) through(*layer);
  }
  if (!wants(std::min(at, index.disk_consistent_lsn))) return {};
  HELIUM_TRY(through(*snapshot.map, index.layout.level0, keys_));
  for (std::span<KeyRead> rest = keys_; !rest.empty();) {
    const Column& column = index.layout.columns[index.layout.column_of(rest.front().key)];
    size_t count = 1;
    while (count < rest.size() && column.keys.contains(rest[count].key)) ++count;
    HELIUM_TRY(through(*snapshot.map, column.stack, rest.first(count)));
    rest = rest.subspan(count);
  }
  return {};
}

void VectoredRead::note_collected(KeyRead& read, bool has_ended) const {
  read.is_put_off = keys_.size() > 1 && read.found.size() > kVersionsAmongOthersMax;
  if (has_ended || read.is_put_off) end_in_layer(read);
  if (!read.is_put_off) return;
  read.found = std::vector<Version>();
  read.status = fail(ErrorCode::kInternal, "the block has too many versions to be read together with other blocks");
}

void VectoredRead::through(const MemLayer& layer) {
  for (KeyRead& read : keys_) {
    if (read.wants(at_)) note_collected(read, layer.collect({read.key, at_, read.search_after(), until_}, read.found));
  }
}

Status VectoredRead::through(const LayerMap& map, const std::vector<LayoutEntry>& stack, std::span<KeyRead> keys) {
  const std::span<const LayoutEntry> entries = entries_for(stack, at_);
  for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
    const bool is_image = entry->covers.is_image();
    // An image omits deleted keys, so an image that is newer than the cache entry overrides that entry.
    for (KeyRead& read : keys) {
      if (is_image && read.wants(entry->covers.last_lsn())) read.cached.reset();
    }
    if (entry->layer) HELIUM_TRY(through(map, *entry, keys));
    for (KeyRead& read : keys) read.has_ended |= is_image;
  }
  return {};
}

Status VectoredRead::through(const LayerMap& map, const LayoutEntry& entry, std::span<KeyRead> keys) {
  const Lsn at = std::min(at_, entry.covers.last_lsn());
  std::optional<LayerReader> file;
  passed_.clear();
  for (KeyRead& read : keys) {
    if (!read.wants(at) || !entry.covers.keys.contains(read.key)) continue;
    if (!file) file.emplace(*map.file_of(entry), caching_);
    Result<bool> maybe = file->may_contain(read.hash);
    if (!maybe) HELIUM_TRY(end_with_error(read, std::move(maybe).error()));
    else if (*maybe) passed_.push_back(&read);
    else ++read.files_skipped;
  }
  if (passed_.size() > 1) {
    std::vector<Position> positions;
    positions.reserve(passed_.size());
    for (const KeyRead* read : passed_) positions.push_back({read->key, at});
    HELIUM_TRY(file->read_ahead(positions));
  }
  for (KeyRead* read : passed_) {
    ++read->files_visited;
    Result<bool> ended = file->collect({read->key, at, std::max(read->search_after(), entry.covers.floor_lsn()), until_}, read->found);
    if (!ended) HELIUM_TRY(end_with_error(*read, std::move(ended).error()));
    else note_collected(*read, *ended);
  }
  return {};
}

}  // namespace helium::layer
