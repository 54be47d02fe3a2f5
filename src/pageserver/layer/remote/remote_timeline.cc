#include "pageserver/layer/remote/remote_timeline.h"

#include "pageserver/layer/remote/warm_copy.h"

namespace helium::layer {

RemoteTimeline::RemoteTimeline(StoreState& state, const StoreOptions& options, const std::atomic<bool>& stopping,
                               Compactor& compactor)
    : state_(state),
      options_(options),
      stopping_(stopping),
      compactor_(compactor),
      uploader_(state, options, stopping),
      upload_task_(options.scheduler && options.remote ? &options.scheduler->uploads : nullptr, options.account,
                   state.map()->index.timeline_id, [this] { return upload_step(); }) {}

void RemoteTimeline::stop() {
  upload_task_.stop();
  uploader_.wait();  // waits for an upload that a caller runs on its own thread
}

Lsn RemoteTimeline::remote_consistent_lsn() const {
  return options_.remote ? uploader_.confirmed_lsn() : state_.map()->index.disk_consistent_lsn;
}

Lsn RemoteTimeline::uploaded_lsn() const {
  return options_.remote ? uploader_.uploaded_lsn() : state_.map()->index.disk_consistent_lsn;
}

void RemoteTimeline::begin_uploads(const RemoteObjects& remote_objects, UnixSeconds remove_not_before) {
  uploader_.begin(remote_objects, remove_not_before);
  if (uploader_.has_work()) upload_task_.wake();
}

Status RemoteTimeline::upload() {
  if (!options_.remote) return {};
  Status status = uploader_.upload();
  if (status) status = uploader_.remove_unreferenced();
  if (!status) ++options_.counters->upload_errors;
  return status;
}

Status RemoteTimeline::upload_leases() {
  HELIUM_ASSIGN(const bool is_done, uploader_.upload_leases());
  return is_done ? Status() : upload();
}

Status RemoteTimeline::repair(const std::string& key) {
  HELIUM_ASSIGN(const bool is_layer, uploader_.repair_layer(key));
  if (is_layer) return {};
  HELIUM_TRY(uploader_.replace_index());
  return upload();
}

Result<NextStep> RemoteTimeline::upload_step() {
  if (!uploader_.has_work()) return NextStep::kWhenWoken;
  // After a split, jobs rewrite even the layers of an archived timeline. The new ones should not stay on the disk.
  std::vector<std::weak_ptr<const LayerFile>> rewritten;
  if (const std::shared_ptr<const LayerMap> map = state_.map(); map->index.is_archived()) {
    for (const auto& [identity, file] : map->files)
      if (!file->bytes().is_uploaded()) rewritten.push_back(file);
  }
  if (Status status = upload(); !status && status.error().code != ErrorCode::kFenced)
    return fail(std::move(status).error());
  for (const auto& each : rewritten)
    if (const auto file = each.lock()) file->bytes().evict();
  return uploader_.has_work() ? NextStep::kLater : NextStep::kWhenWoken;
}

void RemoteTimeline::evict() {
  const std::shared_ptr<const LayerMap> map = state_.map();
  for (const auto& [identity, file] : map->files) file->bytes().evict();
}

TimelineHeat RemoteTimeline::heat() const {
  const std::shared_ptr<const LayerMap> map = state_.map();
  TimelineHeat heat{map->index.version, {}};
  if (map->index.is_archived()) return heat;
  for (const auto& [identity, file] : map->files) {
    LayerBytes& bytes = file->bytes();
    // The name of a layer without an id does not determine its content, so a copy of it could be outdated.
    if (bytes.is_uploaded() && file->desc().id != 0)
      heat.layers[bytes.name()] = {file->desc().file_size, bytes.used_at(), bytes.local_extents()};
  }
  return heat;
}

uint64_t RemoteTimeline::adopt_layers(const WarmCopy& copy, const RemoteObjects& remote_objects) {
  if (copy.resident().extent_bytes != options_.extent_bytes) return 0;
  const std::shared_ptr<const LayerMap> map = state_.map();
  uint64_t adopted_bytes = 0;
  for (const auto& [identity, file] : map->files) {
    const std::string& name = file->bytes().name();
    const LayerHeat* copied = copy.resident().find(map->index.timeline_id, name);
    const auto object = remote_objects.layers.find(name);
    if (copied == nullptr || file->desc().id == 0 || copied->file_size != file->desc().file_size ||
        object == remote_objects.layers.end() || object->second != copied->file_size)
      continue;
    if (file->bytes().adopt(copy.layer_path(map->index.timeline_id, name), copied->extents))
      adopted_bytes += copied->listed_bytes(options_.extent_bytes);
  }
  return adopted_bytes;
}

Status RemoteTimeline::archive() {
  HELIUM_TRY(upload());  // If the object store is unavailable, this fails before anything is changed.
  HELIUM_TRY(compactor_.with_interpreter([&](const Interpreter&) {
    return state_.publish([](TimelineIndex& index) { index.archived_lsn = index.disk_consistent_lsn; });
  }));
  compactor_.wait_for_running_work();
  HELIUM_TRY(upload());
  evict();
  return {};
}

Status RemoteTimeline::unarchive() {
  HELIUM_TRY(state_.publish([](TimelineIndex& index) { index.archived_lsn = Lsn(); }));
  const std::shared_ptr<const LayerMap> map = state_.map();
  Layout layout_at_end = map->index.layout;
  for (size_t i = 0; i < layout_at_end.partitions.size(); ++i) {
    std::vector<LayoutEntry>& stack = layout_at_end.partitions.edit(i).stack;
    stack.erase(stack.begin(), stack.end() - std::ssize(entries_for(stack, Lsn::max())));
  }
  for (const LayerDesc& layer : layout_at_end.layers())
    HELIUM_TRY(map->files.at(layer.identity())->bytes().download(stopping_));
  return upload();
}

}  // namespace helium::layer
