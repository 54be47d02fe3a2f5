#include "pageserver/layer/format/layout.h"

#include <algorithm>
#include <unordered_set>

#include "pageserver/layer/format/count_while.h"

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

StackChange::StackChange(std::span<const LayoutEntry> before, std::span<const LayoutEntry> after) {
  unchanged_below = static_cast<size_t>(std::ranges::mismatch(before, after).in1 - before.begin());
  removed = before.subspan(unchanged_below);
  added = after.subspan(unchanged_below);
  while (!removed.empty() && !added.empty() && removed.back() == added.back()) {
    removed = removed.first(removed.size() - 1);
    added = added.first(added.size() - 1);
  }
}

StackChange PartitionChange::stack() const {
  using Entries = std::span<const LayoutEntry>;
  return {before ? Entries(before->stack) : Entries(), after ? Entries(after->stack) : Entries()};
}

std::vector<PartitionChange> partition_changes(const Partitions& before, const Partitions& after) {
  std::vector<PartitionChange> changes;
  after.for_each_change(
      before, [](const KeyPartition& partition) { return partition.keys.start; },
      [&](const KeyPartition* x, const KeyPartition* y) { changes.push_back({x, y}); });
  return changes;
}

const Partitions& Layout::initial_partitions() {
  static const Partitions initial = [] {
    Partitions partitions;
    Key start;
    for (const KeyKind kind : {KeyKind::kControlFile, KeyKind::kCheckpoint, KeyKind::kSlruBlock, KeyKind::kRelBlock}) {
      const Key end = KeyRange::all_of(kind).start;
      partitions.push_back({{std::exchange(start, end), end}, {}});
    }
    partitions.push_back({{start, Key::max()}, {}});
    return partitions;
  }();
  return initial;
}

size_t Layout::partition_of(const Key& key) const {
  return partitions.partition_point([&](const KeyPartition& each) { return each.keys.start <= key; }) - 1;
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

void Layout::for_each_changed_entry(const Layout& before,
                                    const std::function<void(const LayoutEntry&, int)>& visit) const {
  const auto visit_stack = [&](const StackChange& change) {
    for (const LayoutEntry& entry : change.removed)
      if (entry.layer) visit(entry, -1);
    for (const LayoutEntry& entry : change.added)
      if (entry.layer) visit(entry, 1);
  };
  for (const PartitionChange& change : partition_changes(before.partitions, partitions)) visit_stack(change.stack());
  visit_stack({before.level0, level0});
}

void Layout::insert(LayoutEntry entry) {
  std::vector<LayoutEntry>& stack = partitions.edit(partition_of(entry.covers.keys.start)).stack;
  stack.reserve(stack.size() + 1);  // Stacks are most of an index, so they should not double their capacity.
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
  partitions.edit(at) = std::move(left);
  partitions.insert(at + 1, std::move(right));
}

Layout Layout::visible_at(Lsn lsn) const {
  Layout seen = *this;
  truncate_above(seen.level0, lsn);
  for (size_t i = 0; i < partitions.size(); ++i) {
    if (!partitions[i].stack.empty() && partitions[i].stack.back().covers.last_lsn() > lsn)
      truncate_above(seen.partitions.edit(i).stack, lsn);
  }
  return seen;
}

void Layout::insert_pieces(LayoutEntry entry, const FractionBefore& fraction_before) {
  if (entry.covers.is_image()) {
    split(entry.covers.keys.start, fraction_before);
    split(entry.covers.keys.end, fraction_before);
  }
  for (bool is_last = false; !is_last;) {
    const KeyPartition& partition = partitions[partition_of(entry.covers.keys.start)];
    is_last = entry.covers.keys.end <= partition.keys.end;
    const LayoutEntry piece = is_last ? entry : split_entry_before(entry, partition.keys.end, fraction_before);
    // A branch and its ancestor may both have an image at the branch point. Do not insert such an image twice.
    if (!piece.covers.is_image() || std::ranges::count(partition.stack, piece.covers, &LayoutEntry::covers) == 0)
      insert(piece);
  }
}

void Layout::remove_pieces(const LayerRange& covers) {
  for (size_t i = partition_of(covers.keys.start); i < partitions.size() && partitions[i].keys.start < covers.keys.end;
       ++i) {
    std::erase_if(partitions.edit(i).stack, [&](const LayoutEntry& entry) {
      return entry.covers.lsns == covers.lsns && entry.covers.kind == covers.kind &&
             covers.keys.contains(entry.covers.keys);
    });
  }
}

void Layout::insert_ancestor_layout(const Layout& ancestor, const FractionBefore& fraction_before) {
  for (const KeyPartition& partition : ancestor.partitions) split(partition.keys.start, fraction_before);
  ancestor.for_each_entry([&](LayoutEntry entry) {
    // Reset the count, because it referred to the LSNs that the ancestor retains, not those of this timeline.
    entry.pruned_point_count = 0;
    insert_pieces(entry, fraction_before);
  });
}

// An empty partition may have an image entry that records that none of its keys exist at some LSN. When two such
// partitions are joined, the later of the two images is kept. A read on a branch between the two LSNs may then find the
// ancestor's versions of blocks that are past the end of their forks. That is harmless, because such blocks are never
// read.
void Layout::merge_empty_partitions(const Layout& before) {
  const auto join_with_next = [&](size_t i) {
    if (i + 1 == partitions.size() || !has_no_live_keys(partitions[i]) || !has_no_live_keys(partitions[i + 1]) ||
        partitions[i].stack.size() != partitions[i + 1].stack.size())
      return false;
    const KeyPartition next = partitions[i + 1];
    partitions.erase(i + 1);
    KeyPartition& merged = partitions.edit(i);
    merged.keys.end = next.keys.end;
    if (merged.stack.empty()) return true;
    if (is_below(merged.stack[0].covers, next.stack[0].covers)) merged.stack = next.stack;
    merged.stack[0].covers.keys = merged.keys;
    return true;
  };
  std::vector<Key> emptied;
  for (const PartitionChange& change : partition_changes(before.partitions, partitions))
    if (change.after && has_no_live_keys(*change.after)) emptied.push_back(change.after->keys.start);
  for (const Key& key : emptied) {
    while (join_with_next(partition_of(key)) || join_with_next(partition_of(key) - 1)) {
    }
  }
}

Status Layout::check(Lsn last_lsn) const { return check_changes(last_lsn, {{}, {}}, Lsn()); }

Status Layout::check_changes(Lsn last_lsn, const Layout& valid, Lsn valid_lsn) const {
  const auto corrupt = [](const std::string& what) {
    return fail(ErrorCode::kCorrupt, "invalid layer layout: " + what);
  };
  const auto is_image = [](const LayoutEntry& entry) { return entry.covers.is_image(); };
  if (!is_valid_stack(level0, KeyRange::all(), last_lsn) || std::ranges::any_of(level0, is_image))
    return corrupt("level 0 is inconsistent");
  const Lsn partitions_lsn = level0.empty() ? last_lsn : level0.front().covers.floor_lsn();
  if (partitions_lsn < (valid.level0.empty() ? valid_lsn : valid.level0.front().covers.floor_lsn()))
    return check(last_lsn);
  if (partitions.empty() || partitions[0].keys.start != Key()) return corrupt("key partitions do not cover all keys");
  const auto ends_at_next = [&](size_t i) {
    return partitions[i].keys.end == (i + 1 < partitions.size() ? partitions[i + 1].keys.start : Key::max());
  };
  for (const auto [before, after] : partition_changes(valid.partitions, partitions)) {
    const Key& start = (after ? after : before)->keys.start;
    const size_t i = partition_of(start);
    if (!ends_at_next(i) || (i > 0 && !ends_at_next(i - 1)) ||
        (after && (after != &partitions[i] || after->keys.empty() ||
                   !is_valid_stack(after->stack, after->keys, partitions_lsn))))
      return corrupt("the key partition that starts at " + to_string(start) + " is inconsistent");
  }
  for (const KeyPartition& first : initial_partitions()) {
    if (partitions[partition_of(first.keys.start)].keys.start != first.keys.start)
      return corrupt("a key partition mixes kinds of keys that must be separate");
  }
  return {};
}

}  // namespace helium::layer
