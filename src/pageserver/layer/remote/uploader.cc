#include "pageserver/layer/remote/uploader.h"

#include <algorithm>

#include "common/base/threads/mutex.h"

namespace helium::layer {
namespace {
constexpr size_t kIndexesKept = 3;
}

void Uploader::begin(const RemoteObjects& there, UnixSeconds remove_from) {
  const MutexLock lock(mutex_);
  if (std::exchange(has_begun_, true)) return;
  state_.begin_generation(options_.remote->generation());
  const std::shared_ptr<const LayerMap> map = state_.map();
  remove_from_ = remove_from;
  indexes_ = there.indexes;
  if (!there.indexes.empty()) found_ = map->index.version;
  for (const auto& [name, size] : there.layers) layers_[name];
  bool has_all = true;
  for (const auto& [identity, file] : map->files) {
    layers_[file->bytes().name()] = {file, map->index.version.sequence};
    const auto object = there.layers.find(file->bytes().name());
    if (object != there.layers.end() && object->second == file->desc().file_size) file->bytes().set_stored();
    else has_all = false;
  }
  if (!has_all || there.newest() != map->index.version) return;
  uploaded_ = map->index.version;
  uploaded_lsn_ = map->index.disk_consistent_lsn.bytes();
}

bool Uploader::has_work() const {
  const MutexLock lock(mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  return has_begun_ && !options_.remote->is_lost() && (uploaded_ != map->index.version || layers_.size() > map->files.size());
}

// Confirms our claim before and after each upload. This detects a wrong location, such as an empty mount point, because
// that has no claim.
// A layer that cannot be read from the disk blocks the upload of the index, but not that of the other layers.
Status Uploader::put_layers(const LayerMap& map) {
  HELIUM_TRY(options_.remote->confirm());
  Status all;
  for (const LayerDesc& layer : map.index.layout.layers()) {
    const std::shared_ptr<const LayerFile>& file = map.files.at(layer.identity());
    layers_[file->bytes().name()] = {file, map.index.version.sequence};
    if (file->bytes().is_stored()) continue;
    if (Status put = file->bytes().upload(canceled_); !put) {
      if (put.error().code != ErrorCode::kCorrupt) return put;
      all = std::move(put);
      continue;
    }
    HELIUM_TRY(options_.remote->confirm());
    file->bytes().set_stored();
    options_.counters->uploaded_bytes += layer.file_size;
    options_.budget->enforce();
  }
  return all;
}

// Gives the local index a version of our own before it is uploaded, so that the local index is never older than an
// uploaded one. If the disk is full, this uploads and evicts layers to free space for it.
Status Uploader::take_own_version() {
  const IndexVersion version = state_.map()->index.version;
  if (version.generation == options_.remote->generation() && version != found_) return {};
  Status published = state_.publish([](TimelineIndex&) {});
  if (!published && published.error().code == ErrorCode::kNoSpace) {
    (void)put_layers(*state_.map());
    options_.budget->give_back(options_.limits.job_bytes);
  }
  return published;
}

Status Uploader::upload() {
  const MutexLock lock(mutex_);
  RemoteTenant& remote = *options_.remote;
  if (canceled_) return fail(ErrorCode::kCanceled, "could not upload layers: the timeline is stopping");
  if (remote.is_lost()) return fail(remote.lose());
  if (!has_begun_)
    return fail(ErrorCode::kUnavailable, "the tenant is not attached yet: object store " + remote.store()->describe() + " has not responded");
  HELIUM_TRY(take_own_version());
  const std::shared_ptr<const LayerMap> map = state_.map();
  if (uploaded_ == map->index.version) return {};
  HELIUM_TRY(put_layers(*map));
  indexes_.insert(map->index.version);
  HELIUM_TRY(remote.put_index(map->index));
  HELIUM_TRY(remote.confirm());
  uploaded_ = map->index.version;
  uploaded_lsn_ = confirmed_lsn_ = map->index.disk_consistent_lsn.bytes();
  return {};
}

// This needs no further check of the claim, because any later owner starts from the confirmed index or a newer one, and
// layer names are never reused.
Status Uploader::remove_unnamed() {
  const MutexLock lock(mutex_);
  if (confirmed_lsn_ == 0 || canceled_ || options_.clock() < remove_from_) return {};
  const TimelineId timeline = state_.map()->index.timeline_id;
  std::vector<std::string> names, keys;
  for (const auto& [name, layer] : layers_) {
    if (layer.named_at >= uploaded_.sequence || !layer.file.expired()) continue;
    names.push_back(name);
    keys.push_back(options_.remote->layer_prefix(timeline) + name);
  }
  auto kept = indexes_.find(uploaded_);
  for (size_t count = 1; count < kIndexesKept && kept != indexes_.begin(); ++count) --kept;
  for (auto index = indexes_.begin(); index != kept; ++index) keys.push_back(options_.remote->index_key(timeline, *index));
  if (!keys.empty()) HELIUM_TRY(options_.remote->store()->remove_many(keys));
  for (const std::string& name : names) layers_.erase(name);
  indexes_.erase(indexes_.begin(), kept);
  return {};
}

}  // namespace helium::layer
