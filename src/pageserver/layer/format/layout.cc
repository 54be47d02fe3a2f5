#include "pageserver/layer/format/layout.h"

#include <algorithm>
#include <unordered_set>

#include "common/base/partition.h"

namespace helium::layer {
namespace {

// An image is ordered above the delta that ends at the image's LSN.
bool lies_below(const LayerRange& lower, const LayerRange& upper) {
  return upper.is_image() && !lower.is_image() ? lower.last_lsn() <= upper.lsns.start() : lower.last_lsn() < upper.lsns.start();
}

bool fits_its_layer(const LayoutEntry& entry) {
  if (entry.covers.keys.empty() || (entry.covers.is_image() && entry.covers.last_lsn() != entry.covers.lsns.start())) return false;
  if (!entry.layer) return entry.covers.is_image();
  const LayerRange& has = entry.layer->range;
  return has.kind == entry.covers.kind && has.keys.contains(entry.covers.keys) && has.lsns.start() <= entry.covers.lsns.start() &&
         entry.covers.lsns.end() <= has.lsns.end();
}

bool is_stack(const std::vector<LayoutEntry>& entries, const KeyRange& keys, Lsn last_lsn) {
  for (size_t i = 0; i < entries.size(); ++i) {
    const LayerRange& covers = entries[i].covers;
    if (!fits_its_layer(entries[i]) || covers.last_lsn() > last_lsn) return false;
    if (covers.is_image() ? covers.keys != keys : !keys.contains(covers.keys)) return false;
    if (i > 0 && !lies_below(entries[i - 1].covers, covers)) return false;
  }
  return true;
}

bool is_vacant(const Column& column) {
  return column.keys.start.kind() == KeyKind::kRelBlock &&
         (column.stack.empty() || (column.stack.size() == 1 && !column.stack[0].layer));
}

// Splits `entry` at `key` and returns the part before it. `entry` keeps the part from `key` on.
LayoutEntry cut_off_before(LayoutEntry& entry, const Key& key, const Layout::ShareBefore& share_before) {
  LayoutEntry before = entry;
  before.weight = entry.layer ? static_cast<uint64_t>(static_cast<double>(entry.weight) * share_before(entry, key)) : 0;
  before.covers.keys.end = entry.covers.keys.start = key;
  entry.weight -= before.weight;
  return before;
}

void cut_off_above(std::vector<LayoutEntry>& stack, Lsn lsn) {
  while (!stack.empty() && stack.back().covers.lsns.start() > lsn) stack.pop_back();
  if (stack.empty() || stack.back().covers.last_lsn() <= lsn) return;
  LayoutEntry& top = stack.back();
  const LsnRange whole = std::exchange(top.covers.lsns, LsnRange(top.covers.lsns.start(), lsn + 1));
  top.weight = static_cast<uint64_t>(1.0 * top.weight * (lsn + 1 - whole.start()) / (whole.end() - whole.start()));
}

}  // namespace

size_t Column::top_deltas_begin() const {
  size_t i = stack.size();
  while (i > 0 && !stack[i - 1].covers.is_image()) --i;
  return i;
}

Lsn Column::hidden_from(size_t i) const {
  while (++i < stack.size()) {
    if (stack[i].covers.is_image()) return stack[i].covers.last_lsn();
  }
  return Lsn::max();
}

std::vector<Column> Layout::first_columns() {
  std::vector<Column> columns{{KeyRange::all(), {}}};
  for (const KeyKind kind : {KeyKind::kControlFile, KeyKind::kCheckpoint, KeyKind::kSlruBlock, KeyKind::kRelBlock}) {
    const Key start = columns.back().keys.end = KeyRange::all_of(kind).start;
    columns.push_back({{start, Key::max()}, {}});
  }
  return columns;
}

size_t Layout::column_of(const Key& key) const {
  return count_while(columns.size(), [&](size_t i) { return columns[i].keys.start <= key; }) - 1;
}

void Layout::for_each_entry(const std::function<void(const LayoutEntry&)>& visit) const {
  for (const Column& column : columns) {
    for (const LayoutEntry& entry : column.stack) visit(entry);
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
  std::vector<LayoutEntry>& stack = columns[column_of(entry.covers.keys.start)].stack;
  const size_t below = count_while(stack.size(), [&](size_t i) { return lies_below(stack[i].covers, entry.covers); });
  stack.insert(stack.begin() + static_cast<ptrdiff_t>(below), std::move(entry));
}

void Layout::split(const Key& key, const ShareBefore& share_before) {
  const size_t at = column_of(key);
  if (key == columns[at].keys.start || key == Key::max()) return;
  Column left{{columns[at].keys.start, key}, {}}, right{{key, columns[at].keys.end}, {}};
  for (const LayoutEntry& entry : columns[at].stack) {
    const KeyRange& keys = entry.covers.keys;
    if (keys.end <= key || key <= keys.start) {
      (keys.end <= key ? left : right).stack.push_back(entry);
      continue;
    }
    left.stack.push_back(cut_off_before(right.stack.emplace_back(entry), key, share_before));
  }
  columns[at] = std::move(right);
  columns.insert(columns.begin() + static_cast<ptrdiff_t>(at), std::move(left));
}

Layout Layout::seen_at(Lsn lsn) const {
  Layout seen = *this;
  cut_off_above(seen.level0, lsn);
  for (Column& column : seen.columns) cut_off_above(column.stack, lsn);
  return seen;
}

void Layout::lay_over(const Layout& below, const ShareBefore& share_before) {
  for (const Column& column : below.columns) split(column.keys.start, share_before);
  below.for_each_entry([&](LayoutEntry rest) {
    rest.pruned_for = 0;  // it was pruned for the points of another timeline
    for (bool is_last = false; !is_last;) {
      const Column& column = columns[column_of(rest.covers.keys.start)];
      is_last = rest.covers.keys.end <= column.keys.end;
      const LayoutEntry piece = is_last ? rest : cut_off_before(rest, column.keys.end, share_before);
      // Both layouts may have an image at the branch point.
      if (!piece.covers.is_image() || std::ranges::count(column.stack, piece.covers, &LayoutEntry::covers) == 0) insert(piece);
    }
  });
}

// The joined partition keeps the later of the two empty images. Between their LSNs a branch then sees its ancestor's
// versions of blocks past the end of their forks. That is harmless, because such blocks are never read.
void Layout::join_vacant() {
  std::vector<Column> joined;
  for (Column& column : columns) {
    if (joined.empty() || !is_vacant(joined.back()) || !is_vacant(column) || joined.back().stack.size() != column.stack.size()) {
      joined.push_back(std::move(column));
      continue;
    }
    Column& both = joined.back();
    both.keys.end = column.keys.end;
    if (both.stack.empty()) continue;
    if (lies_below(both.stack[0].covers, column.stack[0].covers)) both.stack = column.stack;
    both.stack[0].covers.keys = both.keys;
  }
  columns = std::move(joined);
}

Status Layout::check(Lsn last_lsn) const {
  const auto wrong = [](const std::string& what) { return fail(ErrorCode::kCorrupt, "invalid layer layout: " + what); };
  const auto is_image = [](const LayoutEntry& entry) { return entry.covers.is_image(); };
  if (!is_stack(level0, KeyRange::all(), last_lsn) || std::ranges::any_of(level0, is_image)) return wrong("level 0 is inconsistent");
  const Lsn columns_lsn = level0.empty() ? last_lsn : level0.front().covers.floor_lsn();
  Key next;
  for (const Column& column : columns) {
    if (column.keys.start != next || column.keys.empty() || !is_stack(column.stack, column.keys, columns_lsn)) {
      return wrong("the key partition that starts at " + to_string(next) + " is inconsistent");
    }
    next = column.keys.end;
  }
  if (next != Key::max()) return wrong("key partitions do not cover all keys");
  for (const Column& first : first_columns()) {
    if (columns[column_of(first.keys.start)].keys.start != first.keys.start) return wrong("a key partition mixes kinds of keys that must be separate");
  }
  return {};
}

}  // namespace helium::layer
