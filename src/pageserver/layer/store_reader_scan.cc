// StoreReader::scan_latest() merges one cursor for each layer that overlaps the key range.

#include <queue>

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {
namespace {

// Iterates over the keys of one layer in ascending order, each with its newest version <= cap.
class Source {
 public:
  virtual ~Source() = default;
  virtual Status start(const Key& from) = 0;
  virtual Status advance() = 0;  // moves to the next key
  bool valid = false;
  Key key;
  Lsn lsn;
  ValueKind kind{};
  virtual Result<Version> version() const = 0;
};

class MemSource final : public Source {
 public:
  MemSource(std::shared_ptr<MemLayer> layer, Key end, Lsn cap)
      : layer_(std::move(layer)), keys_(*layer_), end_(end), cap_(cap) {}

  Status start(const Key& from) override {
    keys_.seek(from);
    settle();
    return {};
  }
  Status advance() override {
    keys_.next();
    settle();
    return {};
  }
  Result<Version> version() const override { return layer_->version_of(*entry_); }

 private:
  void settle() {
    for (valid = false; keys_.valid() && keys_.key() < end_; keys_.next()) {
      entry_ = keys_.newest();
      while (entry_ != nullptr && cap_ < entry_->lsn) entry_ = entry_->older;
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
  const Lsn cap_;
  const MemLayer::Entry* entry_ = nullptr;
};

class FileSource final : public Source {
 public:
  FileSource(std::shared_ptr<const LayerFile> layer, Key end, Lsn floor, Lsn cap)
      : cursor_(std::move(layer)), end_(end), floor_(floor), cap_(cap) {}

  Status start(const Key& from) override {
    HELIUM_TRY(cursor_.seek({from, Lsn()}));
    return settle();
  }
  Status advance() override { return settle(); }
  Result<Version> version() const override { return Version{lsn, kind, will_init_, value_}; }

 private:
  // Consumes all entries of the cursor's key, and leaves the cursor after them.
  Status settle() {
    valid = false;
    while (!valid && cursor_.valid() && cursor_.entry().position.key < end_) {
      key = cursor_.entry().position.key;
      while (cursor_.valid() && cursor_.entry().position.key == key) {
        const EntryView& entry = cursor_.entry();
        if (floor_ < entry.position.lsn && entry.position.lsn <= cap_) {
          valid = true;
          lsn = entry.position.lsn;
          kind = entry.kind;
          will_init_ = entry.will_init;
          HELIUM_ASSIGN(value_, cursor_.value());
        }
        HELIUM_TRY(cursor_.next());
      }
    }
    return {};
  }

  LayerCursor cursor_;
  const Key end_;
  const Lsn floor_, cap_;
  bool will_init_ = true;
  SharedBytes value_;
};

// Collects the layers that a scan needs, timeline by timeline, down to the first image of each key range.
struct ScanSources {
  std::vector<std::unique_ptr<Source>> sources;
  uint64_t files = 0;

  Status add(std::unique_ptr<Source> source, const Key& from) {
    HELIUM_TRY(source->start(from));
    if (source->valid) sources.push_back(std::move(source));
    return {};
  }

  // Adds the entries of one stack. Returns true if they include an image.
  Result<bool> add(const LayerMap& map, const std::vector<LayoutEntry>& stack, const KeyRange& range, Lsn cap) {
    const std::span<const LayoutEntry> entries = entries_for(stack, cap);
    for (const LayoutEntry& entry : entries) {
      const KeyRange keys = entry.covers.keys.within(range);
      if (!entry.layer || keys.empty()) continue;
      ++files;
      HELIUM_TRY(add(std::make_unique<FileSource>(map.file_of(entry), keys.end, entry.covers.floor_lsn(),
                                                  std::min(cap, entry.covers.last_lsn())),
                     keys.start));
    }
    return !entries.empty() && entries.front().covers.is_image();
  }

  // Adds the layers of one timeline. Appends to `open` the key ranges that must also be read from the ancestor.
  Status add(const StoreSnapshot& snapshot, const KeyRange& range, Lsn cap, std::vector<KeyRange>& open) {
    const TimelineIndex& index = snapshot.map->index;
    HELIUM_TRY(check_retained(index, index.retention, range, cap));
    HELIUM_TRY(add(std::make_unique<MemSource>(snapshot.open, range.end, cap), range.start));
    for (const auto& layer : snapshot.frozen) HELIUM_TRY(add(std::make_unique<MemSource>(layer, range.end, cap), range.start));
    HELIUM_TRY(add(*snapshot.map, index.layout.level0, range, cap));
    const std::vector<Column>& columns = index.layout.columns;
    for (size_t c = index.layout.column_of(range.start); c < columns.size() && columns[c].keys.start < range.end; ++c) {
      HELIUM_ASSIGN(const bool has_image, add(*snapshot.map, columns[c].stack, range, cap));
      if (has_image) continue;
      const KeyRange keys = columns[c].keys.within(range);
      if (!open.empty() && open.back().end == keys.start) open.back().end = keys.end;
      else open.push_back(keys);
    }
    return {};
  }
};

}  // namespace

Status StoreReader::scan_latest(const KeyRange& range, Lsn at,
                              const std::function<bool(const Key&, const Version&)>& visit) const {
  // The LSN is capped at each branch point, so all visible versions of an ancestor are older than those of its branch.
  // The newest version of a key is therefore simply the one with the highest LSN.
  ScanSources found;
  std::vector<KeyRange> open(range.empty() ? 0 : 1, range);
  for (const StoreReader* store = this; store != nullptr && !open.empty(); store = store->source_) {
    const std::shared_ptr<const StoreSnapshot> now = store->state_.snapshot();
    for (const KeyRange& keys : std::exchange(open, {})) HELIUM_TRY(found.add(*now, keys, at, open));
    at = std::min(at, store->start_lsn_);
  }
  layers_visited_.fetch_add(found.files, std::memory_order_relaxed);

  // puts the smallest key, with its newest version, on top of the heap
  const auto later = [](const Source* x, const Source* y) {
    return x->key != y->key ? x->key > y->key : x->lsn < y->lsn;
  };
  std::priority_queue<Source*, std::vector<Source*>, decltype(later)> heap(later);
  for (const auto& source : found.sources) heap.push(source.get());

  while (!heap.empty()) {
    const Source* winner = heap.top();
    const Key key = winner->key;
    if (winner->kind != ValueKind::kTombstone) {
      HELIUM_ASSIGN(const Version version, winner->version());
      if (!visit(key, version)) return {};
    }
    while (!heap.empty() && heap.top()->key == key) {
      Source* source = heap.top();
      heap.pop();
      HELIUM_TRY(source->advance());
      if (source->valid) heap.push(source);
    }
  }
  return {};
}

}  // namespace helium::layer
