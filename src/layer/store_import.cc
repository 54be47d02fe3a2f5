#include <map>

#include "layer/layer_output.h"
#include "layer/store_impl.h"

namespace helium::layer {

// Images are sorted in memory. When the blocks of relations among them fill a column, they are written.
class StoreImport final : public ImageImport {
 public:
  explicit StoreImport(StoreImpl& store) : store_(store), spilled_(output()), rest_(output()) {}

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
    if (key.kind() == KeyKind::kRelBlock) {
      if (key < blocks_from()) return fail(ErrorCode::kInvalid, "import " + to_string(key) + ": blocks of relations must ascend");
      if (++blocks_ * kPageBytes > store_.options_.limits.column_bytes && key > blocks_from()) {
        HELIUM_TRY(write(spilled_, {blocks_from(), key}));
        layout_.split(key, nullptr);
        blocks_ = 1;
      }
    }
    images_[key] = {store_.start_lsn_, kind, true, SharedBytes::copy_of(bytes)};
    return {};
  }

  Status finish(Bytes metadata) override {
    const std::lock_guard lock(store_.write_mutex_);
    HELIUM_TRY(check_importable(store_));
    for (const Column& column : layout_.columns) {
      if (column.keys.start.kind() != KeyKind::kRelBlock || column.keys.start == blocks_from())
        HELIUM_TRY(write(rest_, column.keys));
    }
    for (LayerOutput* output : {&spilled_, &rest_}) {
      HELIUM_TRY(output->finish());
      for (const LayoutEntry& entry : output->entries()) layout_.insert(entry);
      output->keep();
    }
    store_.metadata_queued_ = metadata;
    return store_.state_->publish([&](TimelineIndex& index) {
      index.metadata = metadata;
      index.layout = layout_;
    });
  }

 private:
  LayerRange image_of(const KeyRange& keys) const {
    return {LayerKind::kImage, keys, LsnRange(store_.start_lsn_, store_.start_lsn_ + 1)};
  }
  LayerOutput output() const {
    return {*store_.state_->home(), image_of(KeyRange::all()), kPackedSmall, store_.options_.limits.column_bytes, store_.stopping_};
  }
  Key blocks_from() const { return layout_.columns.back().keys.start; }

  Status write(LayerOutput& output, const KeyRange& keys) {
    output.begin(image_of(keys));
    for (auto image = images_.lower_bound(keys.start); image != images_.end() && image->first < keys.end;
         image = images_.erase(image)) {
      HELIUM_TRY(output.add(image->first, image->second));
    }
    return output.end();
  }

  StoreImpl& store_;
  LayerOutput spilled_, rest_;
  Layout layout_;
  std::map<Key, Version> images_;
  uint64_t blocks_ = 0;  // of relations, in images_
};

Result<std::unique_ptr<ImageImport>> StoreImpl::begin_import() {
  HELIUM_TRY(StoreImport::check_importable(*this));
  return std::unique_ptr<ImageImport>(std::make_unique<StoreImport>(*this));
}

}  // namespace helium::layer
