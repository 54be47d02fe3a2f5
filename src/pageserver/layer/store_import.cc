#include <map>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/layer_output.h"
#include "pageserver/layer/store_impl.h"

namespace helium::layer {

// Sorts the images in memory, and writes out the relation blocks or the SLRU blocks whenever they fill a column.
class StoreImport final : public ImageImport {
 public:
  explicit StoreImport(StoreImpl& store) : store_(store) {}

  static Status check_importable(const StoreImpl& store) {
    if (!store.ancestor_ && store.memory_bytes() == 0 && store.state_->map()->files.empty() &&
        store.disk_consistent_lsn() == store.start_lsn_)
      return {};
    return fail(ErrorCode::kInvalid, "import: only into a new timeline without ancestor and without writes");
  }

  Status add(const Key& key, ValueKind kind, ByteView bytes) override {
    HELIUM_TRY(check_put({key, kind, true, bytes}));
    if (kind == ValueKind::kRecord || kind == ValueKind::kTombstone) {
      return fail(ErrorCode::kInvalid, "import " + to_string(key) + ": a " + to_string(kind) + " is no image");
    }
    if (key.is_block()) HELIUM_TRY(make_room(key));
    images_[key] = {store_.start_lsn_, kind, true, SharedBytes::copy_of(bytes)};
    return {};
  }

  Status finish(Bytes metadata) override {
    const MutexLock lock(store_.write_mutex_);
    HELIUM_TRY(check_importable(store_));
    for (const Column& column : layout_.columns) {
      const Key& start = column.keys.start;
      if (!start.is_block() || start == blocks_like(start).from) HELIUM_TRY(write(rest_, column.keys));
    }
    for (LayerOutput* output : {&slru_blocks_.spilled, &rel_blocks_.spilled, &rest_}) {
      HELIUM_TRY(output->finish());
      for (const LayoutEntry& entry : output->entries()) layout_.insert(entry);
      output->keep();
    }
    store_.metadata_queued_ = metadata;
    const Status published = store_.state_->publish([&](TimelineIndex& index) {
      index.metadata = metadata;
      index.layout = layout_;
    });
    // Invalidates cache entries that recorded keys as absent at start_lsn.
    store_.cache_id_ = BlockCache::new_file_id();
    return published;
  }

 private:
  struct Blocks {
    Key from;  // blocks before this key have been written to `spilled`
    LayerOutput spilled;
    uint64_t in_memory = 0;
  };

  LayerRange image_of(const KeyRange& keys) const {
    return {LayerKind::kImage, keys, LsnRange(store_.start_lsn_, store_.start_lsn_ + 1)};
  }
  LayerOutput output() const {
    return {*store_.state_->home(), image_of(KeyRange::all()), kPackedSmall, store_.options_.limits.column_bytes, store_.stopping_};
  }
  Blocks& blocks_like(const Key& key) { return key.kind() == KeyKind::kRelBlock ? rel_blocks_ : slru_blocks_; }

  Status make_room(const Key& key) {
    Blocks& blocks = blocks_like(key);
    if (key < blocks.from) return fail(ErrorCode::kInvalid, "import " + to_string(key) + ": blocks must ascend");
    if (++blocks.in_memory * kPageBytes <= store_.options_.limits.column_bytes || key == blocks.from) return {};
    HELIUM_TRY(write(blocks.spilled, {blocks.from, key}));
    layout_.split(key, nullptr);
    blocks.from = key;
    blocks.in_memory = 1;
    return {};
  }

  Status write(LayerOutput& output, const KeyRange& keys) {
    output.begin(image_of(keys));
    for (auto image = images_.lower_bound(keys.start); image != images_.end() && image->first < keys.end;
         image = images_.erase(image)) {
      HELIUM_TRY(output.add(image->first, image->second));
    }
    return output.end();
  }

  StoreImpl& store_;
  Blocks slru_blocks_{KeyRange::all_of(KeyKind::kSlruBlock).start, output()};
  Blocks rel_blocks_{KeyRange::all_of(KeyKind::kRelBlock).start, output()};
  LayerOutput rest_ = output();
  Layout layout_;
  std::map<Key, Version> images_;
};

Result<std::unique_ptr<ImageImport>> StoreImpl::begin_import() {
  HELIUM_TRY(StoreImport::check_importable(*this));
  return std::unique_ptr<ImageImport>(std::make_unique<StoreImport>(*this));
}

}  // namespace helium::layer
