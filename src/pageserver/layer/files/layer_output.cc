#include "pageserver/layer/files/layer_output.h"

#include "pageserver/layer/interpreter.h"

namespace helium::layer {

LayerOutput::~LayerOutput() {
  if (keep_files_) return;
  for (const LayerDesc& layer : layers_)
    // Ignore a failure to remove the file. No index lists it, so it is removed when the timeline is next opened.
    (void)layer_context_.disk->remove_file(layer_context_.dir + "/" + layer_name(layer));
}

void LayerOutput::begin(const LayerRange& covers, uint64_t split_weight, uint32_t pruned_point_count) {
  entry_ = {covers, std::nullopt, 0, pruned_point_count};
  split_weight_ = split_weight;
}

Status LayerOutput::begin_key(const Key& key) {
  if (entry_.weight >= split_weight_) {
    LayerRange remainder = entry_.covers;
    remainder.keys.start = key;
    HELIUM_TRY(end_before(key));
    begin(remainder, split_weight_, entry_.pruned_point_count);
  }
  if (!entry_.layer && !bounds_.is_image()) entry_.covers.keys.start = key;
  if (!writer_) {
    file_ = {.range = {bounds_.kind, {entry_.covers.keys.start, bounds_.keys.end}, bounds_.lsns},
             .id = new_layer_id(layer_context_.random()),
             .filtered_count = filtered_count_};
    HELIUM_ASSIGN(writer_, LayerWriter::create(layer_context_.disk, layer_context_.dir + "/" + layer_name(file_),
                                               file_.range, compression_));
  }
  entry_.layer = file_;
  key_ = key;
  key_weight_ = 0;
  return {};
}

Status LayerOutput::add(const Key& key, const Version& version, uint64_t share_id) {
  if (canceled_.load(std::memory_order_relaxed))
    return fail(ErrorCode::kCanceled, "could not write a layer: the timeline is stopping");
  if (!entry_.layer || key != key_) HELIUM_TRY(begin_key(key));
  // In an image layer, each block counts as the size of one page, even if redo failed and its WAL records are stored
  // instead. Otherwise the layer would look oversized, and the picker would schedule another image, which would
  // be no smaller.
  const uint64_t weight =
      bounds_.is_image() && key.is_block() ? kPageBytes - key_weight_ : kEntryHeaderSize + version.bytes.size();
  if (key.kind() == KeyKind::kRelBlock && key_weight_ < file_weight_ / 2 && key_weight_ + weight >= file_weight_ / 2)
    hot_keys_.push_back(key);
  key_weight_ += weight;
  entry_.weight += weight;
  file_.weight += weight;
  if (rate_limiter_ != nullptr && (unthrottled_weight_ += weight) >= 8 * kPageBytes)
    rate_limiter_->acquire(std::exchange(unthrottled_weight_, 0), canceled_);
  return writer_->add({key, version.lsn}, version.kind, version.will_init, version.bytes, share_id);
}

Status LayerOutput::end() {
  if (entry_.layer && !bounds_.is_image()) entry_.covers.keys.end = key_.next();
  if (entry_.layer || bounds_.is_image()) entries_.push_back(entry_);
  return writer_ && file_.weight >= file_weight_ ? close_file() : Status();
}

Status LayerOutput::end_before(const Key& key) {
  entry_.covers.keys.end = key;
  splits_.push_back(key);
  return end();
}

Status LayerOutput::close_file() {
  HELIUM_ASSIGN(const LayerHeader header, writer_->finish());
  writer_.reset();
  file_.file_size = header.file_size;
  layers_.push_back(file_);
  for (LayoutEntry& entry : entries_) {
    if (entry.layer && entry.layer->id == file_.id) entry.layer = file_;
  }
  return {};
}

Status LayerOutput::finish() {
  if (writer_) HELIUM_TRY(close_file());
  return layers_.empty() ? Status() : layer_context_.disk->sync_dir(layer_context_.dir);
}

}  // namespace helium::layer
