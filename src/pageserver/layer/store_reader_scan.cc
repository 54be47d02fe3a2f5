// StoreReader::scan_latest() merges one cursor for each layer that overlaps the key range.

#include <queue>

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {
namespace {

// Iterates over the keys of one layer in ascending order, each with its newest version <= max_lsn.
class ScanCursor {
 public:
  virtual ~ScanCursor() = default;
  virtual Status start(const Key& from) = 0;
  virtual Status advance() = 0;  // moves to the next key
  bool valid = false;
  Key key;
  Lsn lsn;
  ValueKind kind{};
  virtual Result<Version> version() const = 0;
};

class MemScanCursor final : public ScanCursor {
 public:
  MemScanCursor(std::shared_ptr<MemLayer> layer, Key end, Lsn max_lsn)
      : layer_(std::move(layer)), keys_(*layer_), end_(end), max_lsn_(max_lsn) {}

  Status start(const Key& from) override {
    keys_.seek(from);
    find_visible_key();
    return {};
  }
  Status advance() override {
    keys_.next();
    find_visible_key();
    return {};
  }
  Result<Version> version() const override { return layer_->version_of(*entry_); }

 private:
  void find_visible_key() {
    for (valid = false; keys_.valid() && keys_.key() < end_; keys_.next()) {
      entry_ = keys_.newest();
      while (entry_ != nullptr && max_lsn_ < entry_->lsn) entry_ = entry_->older;
      if (entry_ == nullptr) continue;
      valid = true;
      key = keys_.key();
      lsn = entry_->lsn;
      kind = entry_->kind;
      return;
    }
  }

  const std::shared_ptr<MemLayer> layer_;
  MemLayer::Iterator keys_;
  const Key end_;
  const Lsn max_lsn_;
  const MemLayer::Entry* entry_ = nullptr;
};

class FileScanCursor final : public ScanCursor {
 public:
  FileScanCursor(std::shared_ptr<const LayerFile> layer, Key end, Lsn floor_lsn, Lsn max_lsn)
      : layer_(std::move(layer)), end_(end), floor_lsn_(floor_lsn), max_lsn_(max_lsn) {}

  Status start(const Key& from) override {
    HELIUM_TRY(cursor_.emplace(layer_).seek({from, Lsn()}));
    return find_visible_key();
  }
  Status advance() override { return cursor_ ? find_visible_key() : start(key.next()); }
  Result<Version> version() const override {
    if (cursor_) return Version{lsn, kind, will_init_, value_};
    LayerCursor again(layer_);
    HELIUM_TRY(again.seek({key, lsn}));
    if (!again.valid()) return fail(ErrorCode::kCorrupt, "the index of a layer file lacks " + to_string(key));
    HELIUM_ASSIGN(SharedBytes value, again.value());
    return Version{lsn, kind, will_init_, std::move(value)};
  }

 private:
  // Replaces the cursor by one at the same position.
  Status set_caching(Caching caching) {
    if (!cursor_->valid()) return {};
    const Position position = cursor_->entry().position;
    return cursor_.emplace(layer_, caching).seek(position);
  }

  // Consumes all entries of the cursor's key, and leaves the cursor after them.
  Status find_visible_key() {
    // A page whose redo fails can have any number of records, so only this much of a key goes into the block cache.
    constexpr size_t kCachedKeyBytes = 1 << 20;
    valid = false;
    while (!valid && cursor_->valid() && cursor_->entry().position.key < end_) {
      key = cursor_->entry().position.key;
      size_t key_bytes = 0;
      bool bypasses_cache = false;
      while (cursor_->valid() && cursor_->entry().position.key == key) {
        const EntryView& entry = cursor_->entry();
        if (floor_lsn_ < entry.position.lsn && entry.position.lsn <= max_lsn_) {
          valid = true;
          lsn = entry.position.lsn;
          kind = entry.kind;
          will_init_ = entry.will_init;
          HELIUM_ASSIGN(value_, cursor_->value());
        }
        key_bytes += kEntryHeaderSize + entry.value_size;
        HELIUM_TRY(cursor_->next());
        if (key_bytes > kCachedKeyBytes && !std::exchange(bypasses_cache, true))
          HELIUM_TRY(set_caching(Caching::kBypass));
      }
      if (bypasses_cache) HELIUM_TRY(set_caching(Caching::kInsert));
    }
    // A scan can have any number of cursors, so none keeps a large value in memory while it waits.
    constexpr size_t kLargeValueBytes = 512 << 10;
    if (value_.size() > kLargeValueBytes || (cursor_->valid() && cursor_->entry().value_size > kLargeValueBytes)) {
      cursor_.reset();
      value_ = {};
    }
    return {};
  }

  const std::shared_ptr<const LayerFile> layer_;
  std::optional<LayerCursor> cursor_;
  const Key end_;
  const Lsn floor_lsn_, max_lsn_;
  bool will_init_ = true;
  SharedBytes value_;
};

// Collects the layers that a scan needs, timeline by timeline, down to the first image of each key range.
struct ScanCursors {
  std::vector<std::unique_ptr<ScanCursor>> sources;
  uint64_t files = 0;

  Status add(std::unique_ptr<ScanCursor> source, const Key& from) {
    HELIUM_TRY(source->start(from));
    if (source->valid) sources.push_back(std::move(source));
    return {};
  }

  // Adds a cursor for each layer in `stack` that a scan at `max_lsn` needs. Returns true if one of them is an image
  // layer, in which case the scan needs no older data for these keys.
  Result<bool> add(const LayerMap& map, const std::vector<LayoutEntry>& stack, const KeyRange& range, Lsn max_lsn) {
    const std::span<const LayoutEntry> entries = entries_for(stack, max_lsn);
    for (const LayoutEntry& entry : entries) {
      const KeyRange keys = entry.covers.keys.intersect(range);
      if (!entry.layer || keys.empty()) continue;
      ++files;
      HELIUM_TRY(add(std::make_unique<FileScanCursor>(map.file_of(entry), keys.end, entry.covers.floor_lsn(),
                                                      std::min(max_lsn, entry.covers.last_lsn())),
                     keys.start));
    }
    return !entries.empty() && entries.front().covers.is_image();
  }

  // Adds the layers of one timeline. Appends to `unresolved_ranges` the key ranges that must also be read from the
  // ancestor.
  Status add(const StoreSnapshot& snapshot, const KeyRange& range, Lsn max_lsn,
             std::vector<KeyRange>& unresolved_ranges) {
    const TimelineIndex& index = snapshot.map->index;
    HELIUM_TRY(check_retained(index, index.retention, range, max_lsn));
    HELIUM_TRY(add(std::make_unique<MemScanCursor>(snapshot.open, range.end, max_lsn), range.start));
    for (const auto& layer : snapshot.frozen)
      HELIUM_TRY(add(std::make_unique<MemScanCursor>(layer, range.end, max_lsn), range.start));
    HELIUM_TRY(add(*snapshot.map, index.layout.level0, range, max_lsn));
    const Partitions& partitions = index.layout.partitions;
    for (size_t c = index.layout.partition_of(range.start);
         c < partitions.size() && partitions[c].keys.start < range.end; ++c) {
      HELIUM_ASSIGN(const bool has_image, add(*snapshot.map, partitions[c].stack, range, max_lsn));
      if (has_image) continue;
      const KeyRange keys = partitions[c].keys.intersect(range);
      if (!unresolved_ranges.empty() && unresolved_ranges.back().end == keys.start)
        unresolved_ranges.back().end = keys.end;
      else
        unresolved_ranges.push_back(keys);
    }
    return {};
  }
};

}  // namespace

Status StoreReader::scan_latest(const KeyRange& range, Lsn at,
                                const std::function<bool(const Key&, const Version&)>& visit) const {
  // The LSN is capped at each branch point, so all visible versions of an ancestor are older than those of its branch.
  // The newest version of a key is therefore simply the one with the highest LSN.
  ScanCursors found;
  std::vector<KeyRange> unresolved_ranges(range.empty() ? 0 : 1, range);
  for (const StoreReader* store = this; store != nullptr && !unresolved_ranges.empty(); store = store->source_) {
    const std::shared_ptr<const StoreSnapshot> snapshot = store->state_.snapshot();
    for (const KeyRange& keys : std::exchange(unresolved_ranges, {}))
      HELIUM_TRY(found.add(*snapshot, keys, at, unresolved_ranges));
    at = std::min(at, store->start_lsn_);
  }
  layers_visited_.fetch_add(found.files, std::memory_order_relaxed);

  // puts the smallest key, with its newest version, on top of the heap
  const auto sorts_after = [](const ScanCursor* x, const ScanCursor* y) {
    return x->key != y->key ? x->key > y->key : x->lsn < y->lsn;
  };
  std::priority_queue<ScanCursor*, std::vector<ScanCursor*>, decltype(sorts_after)> heap(sorts_after);
  for (const auto& source : found.sources) heap.push(source.get());

  while (!heap.empty()) {
    const ScanCursor* newest = heap.top();
    const Key key = newest->key;
    if (newest->kind != ValueKind::kTombstone) {
      HELIUM_ASSIGN(const Version version, newest->version());
      if (!visit(key, version)) return {};
    }
    while (!heap.empty() && heap.top()->key == key) {
      ScanCursor* source = heap.top();
      heap.pop();
      HELIUM_TRY(source->advance());
      if (source->valid) heap.push(source);
    }
  }
  return {};
}

}  // namespace helium::layer
