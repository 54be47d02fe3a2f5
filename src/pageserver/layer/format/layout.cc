#include "pageserver/layer/format/layout.h"

#include <algorithm>
#include <unordered_set>

#include "common/base/partition.h"

namespace helium::layer {
namespace {

// Returns true if `lower` comes before (is older than) `upper` in a key partition's list of layers. An image comes
// after a delta that ends at the image's LSN.
bool is_below(const LayerRange& lower, const LayerRange& upper) {
  return upper.is_image() && !lower.is_image() ? lower.last_lsn() <= upper.lsns.start()
                                               : lower.last_lsn() < upper.lsns.start();
}

bool fits_its_layer(const LayoutEntry& entry) {
  if (entry.covers.keys.empty() || (entry.covers.is_image() && entry.covers.last_lsn() != entry.covers.lsns.start()))
    return false;
  if (!entry.layer) return entry.covers.is_image();
  const LayerRange& layer_range = entry.layer->range;
  return layer_range.kind == entry.covers.kind && layer_range.keys.contains(entry.covers.keys) &&
         layer_range.lsns.start() <= entry.covers.lsns.start() && entry.covers.lsns.end() <= layer_range.lsns.end();
}

bool is_valid_stack(const std::vector<LayoutEntry>& entries, const KeyRange& keys, Lsn last_lsn) {
  for (size_t i = 0; i < entries.size(); ++i) {
    const LayerRange& covers = entries[i].covers;
    if (!fits_its_layer(entries[i]) || covers.last_lsn() > last_lsn) return false;
    if (covers.is_image() ? covers.keys != keys : !keys.contains(covers.keys)) return false;
    if (i > 0 && !is_below(entries[i - 1].covers, covers)) return false;
  }
  return true;
}

bool has_no_live_keys(const KeyPartition& partition) {
  return partition.keys.start.kind() == KeyKind::kRelBlock &&
         (partition.stack.empty() || (partition.stack.size() == 1 && !partition.stack[0].layer));
}

// Splits `entry` at `key` and returns the part before it. `entry` keeps the part from `key` on.
LayoutEntry split_entry_before(LayoutEntry& entry, const Key& key, const Layout::FractionBefore& fraction_before) {
  LayoutEntry before = entry;
  before.weight =
      entry.layer ? static_cast<uint64_t>(static_cast<double>(entry.weight) * fraction_before(entry, key)) : 0;
  before.covers.keys.end = entry.covers.keys.start = key;
  entry.weight -= before.weight;
  return before;
}

void truncate_above(std::vector<LayoutEntry>& stack, Lsn lsn) {
  while (!stack.empty() && stack.back().covers.lsns.start() > lsn) stack.pop_back();
  if (stack.empty() || stack.back().covers.last_lsn() <= lsn) return;
  LayoutEntry& top = stack.back();
  const LsnRange original = std::exchange(top.covers.lsns, LsnRange(top.covers.lsns.start(), lsn + 1));
  top.weight =
      static_cast<uint64_t>(1.0 * top.weight * (lsn + 1 - original.start()) / (original.end() - original.start()));
}

}  // namespace

size_t KeyPartition::top_deltas_begin() const {
  size_t i = stack.size();
  while (i > 0 && !stack[i - 1].covers.is_image()) --i;
  return i;
}

Lsn KeyPartition::shadowed_from(size_t i) const {
  while (++i < stack.size()) {
    if (stack[i].covers.is_image()) return stack[i].covers.last_lsn();
  }
  return Lsn::max();
}

std::vector<KeyPartition> Layout::initial_partitions() {
  std::vector<KeyPartition> partitions{{KeyRange::all(), {}}};
  for (const KeyKind kind : {KeyKind::kControlFile, KeyKind::kCheckpoint, KeyKind::kSlruBlock, KeyKind::kRelBlock}) {
    const Key start = partitions.back().keys.end = KeyRange::all_of(kind).start;
    partitions.push_back({{start, Key::max()}, {}});
  }
  return partitions;
}

size_t Layout::partition_of(const Key& key) const {
  return count_while(partitions.size(), [&](size_t i) { return partitions[i].keys.start <= key; }) - 1;
}

void Layout::for_each_entry(const std::function<void(const LayoutEntry&)>& visit) const {
  for (const KeyPartition& partition : partitions) {
    for (const LayoutEntry& entry : partition.stack) visit(entry);
  }
  for (const LayoutEntry& entry : level0) visit(entry);
}

std::vector<LayerDesc> Layout::layers() const {
  std::vector<LayerDesc> found;
  std::unordered_set<uint64_t> seen;
  for_each_entry([&](const LayoutEntry& entry) {
    if (entry.layer && seen.insert(entry.layer->identity()).second) found.push_back(*entry.layer);
  });
  return found;
}

void Layout::insert(LayoutEntry entry) {
  std::vector<LayoutEntry>& stack = partitions[partition_of(entry.covers.keys.start)].stack;
  const size_t below = count_while(stack.size(), [&](size_t i) { return is_below(stack[i].covers, entry.covers); });
  stack.insert(stack.begin() + static_cast<ptrdiff_t>(below), std::move(entry));
}

void Layout::split(const Key& key, const FractionBefore& fraction_before) {
  const size_t at = partition_of(key);
  if (key == partitions[at].keys.start || key == Key::max()) return;
  KeyPartition left{{partitions[at].keys.start, key}, {}}, right{{key, partitions[at].keys.end}, {}};
  for (const LayoutEntry& entry : partitions[at].stack) {
    const KeyRange& keys = entry.covers.keys;
    if (keys.end <= key || key <= keys.start) {
      (keys.end <= key ? left : right).stack.push_back(entry);
      continue;
    }
    left.stack.push_back(split_entry_before(right.stack.emplace_back(entry), key, fraction_before));
  }
  partitions[at] = std::move(right);
  partitions.insert(partitions.begin() + static_cast<ptrdiff_t>(at), std::move(left));
}

Layout Layout::visible_at(Lsn lsn) const {
  Layout seen = *this;
  truncate_above(seen.level0, lsn);
  for (KeyPartition& partition : seen.partitions) truncate_above(partition.stack, lsn);
  return seen;
}

void Layout::insert_ancestor_layout(const Layout& ancestor, const FractionBefore& fraction_before) {
  for (const KeyPartition& partition : ancestor.partitions) split(partition.keys.start, fraction_before);
  ancestor.for_each_entry([&](LayoutEntry remainder) {
    // Reset the count, because it referred to the LSNs that the ancestor retains, not those of this timeline.
    remainder.pruned_point_count = 0;
    for (bool is_last = false; !is_last;) {
      const KeyPartition& partition = partitions[partition_of(remainder.covers.keys.start)];
      is_last = remainder.covers.keys.end <= partition.keys.end;
      const LayoutEntry piece =
          is_last ? remainder : split_entry_before(remainder, partition.keys.end, fraction_before);
      // This layout and the ancestor's may both have an image at the branch point. Do not insert such an image twice.
      if (!piece.covers.is_image() || std::ranges::count(partition.stack, piece.covers, &LayoutEntry::covers) == 0)
        insert(piece);
    }
  });
}

// An empty partition may have an image entry that records that none of its keys exist at some LSN. When two such
// partitions are joined, the later of the two images is kept. A read on a branch between the two LSNs may then find the
// ancestor's versions of blocks that are past the end of their forks. That is harmless, because such blocks are never
// read.
void Layout::merge_empty_partitions() {
  std::vector<KeyPartition> joined;
  for (KeyPartition& partition : partitions) {
    if (joined.empty() || !has_no_live_keys(joined.back()) || !has_no_live_keys(partition) ||
        joined.back().stack.size() != partition.stack.size()) {
      joined.push_back(std::move(partition));
      continue;
    }
    KeyPartition& merged = joined.back();
    merged.keys.end = partition.keys.end;
    if (merged.stack.empty()) continue;
    if (is_below(merged.stack[0].covers, partition.stack[0].covers)) merged.stack = partition.stack;
    merged.stack[0].covers.keys = merged.keys;
  }
  partitions = std::move(joined);
}

Status Layout::check(Lsn last_lsn) const {
  const auto corrupt = [](const std::string& what) {
    return fail(ErrorCode::kCorrupt, "invalid layer layout: " + what);
  };
  const auto is_image = [](const LayoutEntry& entry) { return entry.covers.is_image(); };
  if (!is_valid_stack(level0, KeyRange::all(), last_lsn) || std::ranges::any_of(level0, is_image))
    return corrupt("level 0 is inconsistent");
  const Lsn partitions_lsn = level0.empty() ? last_lsn : level0.front().covers.floor_lsn();
  Key next;
  for (const KeyPartition& partition : partitions) {
    if (partition.keys.start != next || partition.keys.empty() ||
        !is_valid_stack(partition.stack, partition.keys, partitions_lsn)) {
      return corrupt("the key partition that starts at " + to_string(next) + " is inconsistent");
    }
    next = partition.keys.end;
  }
  if (next != Key::max()) return corrupt("key partitions do not cover all keys");
  for (const KeyPartition& first : initial_partitions()) {
    if (partitions[partition_of(first.keys.start)].keys.start != first.keys.start)
      return corrupt("a key partition mixes kinds of keys that must be separate");
  }
  return {};
}

}  // namespace helium::layer
