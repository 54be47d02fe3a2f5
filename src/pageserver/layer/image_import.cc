#include "pageserver/layer/image_import.h"

#include "common/base/threads/mutex.h"
#include "pageserver/layer/store_writer.h"

namespace helium::layer {

ImageImport::ImageImport(StoreWriter& writer) : writer_(writer), start_lsn_(writer.state_.map()->index.start_lsn) {}

Status ImageImport::add(const Key& key, ValueKind kind, ByteView bytes) {
  HELIUM_TRY(check_put({key, kind, true, bytes}));
  if (kind == ValueKind::kRecord || kind == ValueKind::kTombstone) {
    return fail(ErrorCode::kInvalid, "could not import " + to_string(key) + ": a " + to_string(kind) + " is not an image");
  }
  if (key.is_block()) HELIUM_TRY(spill_if_full(key));
  images_[key] = {start_lsn_, kind, true, SharedBytes::copy_of(bytes)};
  return {};
}

Status ImageImport::finish(Bytes metadata) {
  const MutexLock lock(writer_.write_mutex_);
  HELIUM_TRY(writer_.check_importable());
  for (const Column& column : layout_.columns) {
    const Key& start = column.keys.start;
    if (!start.is_block() || start == blocks_like(start).from) HELIUM_TRY(write(unspilled_, column.keys));
  }
  for (LayerOutput* output : {&slru_blocks_.spilled, &rel_blocks_.spilled, &unspilled_}) {
    HELIUM_TRY(output->finish());
    for (const LayoutEntry& entry : output->entries()) layout_.insert(entry);
    output->keep();
  }
  writer_.metadata_queued_ = metadata;
  const Status published = writer_.state_.publish([&](TimelineIndex& index) {
    index.metadata = metadata;
    index.layout = layout_;
  });
  // Invalidates cache entries that recorded keys as absent at start_lsn.
  writer_.state_.invalidate_cached_versions();
  return published;
}

LayerRange ImageImport::image_of(const KeyRange& keys) const {
  return {LayerKind::kImage, keys, LsnRange(start_lsn_, start_lsn_ + 1)};
}

LayerOutput ImageImport::new_output() const {
  return {*writer_.state_.home(), image_of(KeyRange::all()), kPackedSmall, writer_.options_.limits.column_bytes, writer_.stopping_};
}

Status ImageImport::spill_if_full(const Key& key) {
  Blocks& blocks = blocks_like(key);
  if (key < blocks.from) return fail(ErrorCode::kInvalid, "could not import " + to_string(key) + ": blocks are not in ascending order");
  if (++blocks.in_memory * kPageBytes <= writer_.options_.limits.column_bytes || key == blocks.from) return {};
  HELIUM_TRY(write(blocks.spilled, {blocks.from, key}));
  layout_.split(key, nullptr);
  blocks.from = key;
  blocks.in_memory = 1;
  return {};
}

Status ImageImport::write(LayerOutput& output, const KeyRange& keys) {
  output.begin(image_of(keys));
  for (auto image = images_.lower_bound(keys.start); image != images_.end() && image->first < keys.end;
       image = images_.erase(image)) {
    HELIUM_TRY(output.add(image->first, image->second));
  }
  return output.end();
}

}  // namespace helium::layer
