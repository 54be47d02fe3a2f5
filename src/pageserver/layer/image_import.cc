#include "pageserver/layer/image_import.h"

#include "common/base/threads/mutex.h"
#include "pageserver/layer/layer_template.h"
#include "pageserver/layer/store_writer.h"

namespace helium::layer {

ImageImport::ImageImport(StoreWriter& writer) : writer_(writer), start_lsn_(writer.state_.map()->index.start_lsn) {}

Status ImageImport::start_from(const LayerTemplate& base) {
  CHECK(base.lsn() == start_lsn_ && images_.empty() && !has_template_);
  has_template_ = true;
  layout_ = base.layout();
  for (size_t i = 0; !layout_.partitions[i].keys.start.is_block(); ++i)
    if (!layout_.partitions[i].stack.at(0).layer) layout_.partitions.edit(i).stack.clear();
  const LayerContext& context = *writer_.state_.layer_context();
  HELIUM_TRY(base.link_into(context.dir));
  return context.disk->sync_dir(context.dir);
}

Status ImageImport::add(const Key& key, ValueKind kind, ByteView bytes) {
  HELIUM_TRY(check_put({key, kind, true, bytes}));
  if (kind == ValueKind::kRecord || kind == ValueKind::kTombstone) {
    return fail(ErrorCode::kInvalid,
                "could not import " + to_string(key) + ": a " + to_string(kind) + " is not an image");
  }
  if (has_template_ && !layout_.partitions[layout_.partition_of(key)].stack.empty())
    return fail(ErrorCode::kInvalid, "could not import " + to_string(key) + ": its partition comes from the template");
  if (key.kind() == KeyKind::kRelBlock) HELIUM_TRY(pass_runs_up_to(key));
  if (key.is_block()) HELIUM_TRY(spill_if_full(key));
  images_[key] = {start_lsn_, kind, true, SharedBytes::copy_of(bytes)};
  return {};
}

Status ImageImport::add_to_run(const Key& key, ValueKind kind, ByteView bytes) {
  CHECK(key.kind() == KeyKind::kRelBlock && images_.empty() && !has_template_);
  if (open_run_ && (key != open_run_->end || uint64_t{key.blkno() - open_run_->start.blkno()} * kPageBytes >=
                                                 writer_.options_.limits.partition_bytes))
    HELIUM_TRY(end_run());
  if (!open_run_) {
    open_run_ = KeyRange{key, key.next()};
    run_outputs_.emplace_back(new LayerOutput(new_output()))->begin(image_range({key, Key::max()}));
  }
  open_run_->end = key.next();
  return run_outputs_.back()->add(key, {start_lsn_, kind, true, {nullptr, bytes}});
}

Status ImageImport::end_run() {
  if (!open_run_) return {};
  const KeyRange run = *std::exchange(open_run_, std::nullopt);
  if (const auto after = runs_.lower_bound(run.end); after != runs_.begin() && run.start < std::prev(after)->second)
    return fail(ErrorCode::kInvalid, "could not import " + to_string(run.start) + ": its blocks come twice");
  runs_[run.start] = run.end;
  HELIUM_TRY(run_outputs_.back()->end_before(run.end));
  return run_outputs_.back()->finish();
}

// Writes the blocks that lie before each run that begins at or before `key`.
Status ImageImport::pass_runs_up_to(const Key& key) {
  HELIUM_TRY(end_run());
  for (; !runs_.empty() && runs_.begin()->first <= key; runs_.erase(runs_.begin())) {
    const auto [start, end] = *runs_.begin();
    if (rel_blocks_.first_unwritten < start)
      HELIUM_TRY(write(rel_blocks_.spilled, {rel_blocks_.first_unwritten, start}));
    layout_.split(start, nullptr);
    layout_.split(end, nullptr);
    rel_blocks_.first_unwritten = end;
    rel_blocks_.blocks_in_memory = 0;
  }
  return {};
}

Status ImageImport::finish(Bytes metadata) {
  HELIUM_TRY(pass_runs_up_to(Key::max()));
  const MutexLock lock(writer_.write_mutex_);
  HELIUM_TRY(writer_.check_importable());
  for (const KeyPartition& partition : layout_.partitions) {
    if (!partition.stack.empty()) continue;  // The partition comes from a template.
    const Key& start = partition.keys.start;
    if (!start.is_block() || start == blocks_of_kind(start).first_unwritten)
      HELIUM_TRY(write(unspilled_, partition.keys));
  }
  for (LayerOutput* output : {&slru_blocks_.spilled, &rel_blocks_.spilled, &unspilled_}) {
    HELIUM_TRY(output->finish());
    for (const LayoutEntry& entry : output->entries()) layout_.insert(entry);
    output->keep();
  }
  for (const auto& output : run_outputs_) {
    for (const LayoutEntry& entry : output->entries()) layout_.insert(entry);
    output->keep();
  }
  writer_.queued_metadata_ = metadata;
  const Status published = writer_.state_.publish([&](TimelineIndex& index) {
    index.metadata = metadata;
    index.layout = layout_;
  });
  // A read before the import may have cached that a key does not exist at start_lsn. Discard such cache entries.
  writer_.state_.invalidate_cached_versions();
  return published;
}

LayerRange ImageImport::image_range(const KeyRange& keys) const {
  return {LayerKind::kImage, keys, LsnRange(start_lsn_, start_lsn_ + 1)};
}

LayerOutput ImageImport::new_output() const {
  return {*writer_.state_.layer_context(), image_range(KeyRange::all()), kHighCompression,
          writer_.options_.limits.partition_bytes, writer_.stopping_};
}

Status ImageImport::spill_if_full(const Key& key) {
  Blocks& blocks = blocks_of_kind(key);
  if (key < blocks.first_unwritten)
    return fail(ErrorCode::kInvalid, "could not import " + to_string(key) + ": blocks are not in ascending order");
  if (++blocks.blocks_in_memory * kPageBytes <= writer_.options_.limits.partition_bytes ||
      key == blocks.first_unwritten)
    return {};
  HELIUM_TRY(write(blocks.spilled, {blocks.first_unwritten, key}));
  layout_.split(key, nullptr);
  blocks.first_unwritten = key;
  blocks.blocks_in_memory = 1;
  return {};
}

uint64_t ImageImport::share_id_of(const Version& image) {
  if (!share_ids_ || image.kind != ValueKind::kImage) return 0;
  return share_ids_->try_emplace(Sha256().add(image.bytes).finish(), share_ids_->size() + 1).first->second;
}

Status ImageImport::write(LayerOutput& output, const KeyRange& keys) {
  output.begin(image_range(keys));
  for (auto image = images_.lower_bound(keys.start); image != images_.end() && image->first < keys.end;
       image = images_.erase(image)) {
    HELIUM_TRY(output.add(image->first, image->second, share_id_of(image->second)));
  }
  return output.end();
}

}  // namespace helium::layer
