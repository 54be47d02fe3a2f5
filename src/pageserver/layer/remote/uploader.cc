#include "pageserver/layer/remote/uploader.h"

#include <algorithm>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/remote/fsck.h"
#include "common/base/threads/for_each.h"

namespace helium::layer {
namespace {
constexpr size_t kRetainedIndexes = 3;
constexpr size_t kLayersPerBatch = 4;  // They are uploaded at once.
}  // namespace

void Uploader::begin(const RemoteObjects& remote_objects, UnixSeconds remove_not_before) {
  const MutexLock lock(mutex_);
  if (std::exchange(has_begun_, true)) return;
  state_.begin_generation(options_.remote->generation());
  const std::shared_ptr<const LayerMap> map = state_.map();
  remove_not_before_ = remove_not_before;
  indexes_ = remote_objects.indexes;
  if (!remote_objects.indexes.empty()) initial_version_ = map->index.version;
  for (const auto& [name, size] : remote_objects.layers) layers_[name];
  bool has_all_layers = true;
  for (const auto& [identity, file] : map->files) {
    layers_[file->bytes().name()] = {file, map->index.version.sequence};
    const auto object = remote_objects.layers.find(file->bytes().name());
    if (object != remote_objects.layers.end() && object->second == file->desc().file_size)
      file->bytes().mark_uploaded();
    else
      has_all_layers = false;
  }
  if (!has_all_layers || remote_objects.newest() != map->index.version) return;
  uploaded_version_ = map->index.version;
  uploaded_lsn_ = map->index.disk_consistent_lsn.bytes();
}

bool Uploader::has_work() const {
  const MutexLock lock(mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  return has_begun_ && !options_.remote->is_lost() &&
         (uploaded_version_ != map->index.version || layers_.size() > map->files.size());
}

// Checks our ownership claim in the object store before and after each batch. This also detects a wrong location, such
// as an empty mount point, because the claim object is missing there.
// A layer that cannot be read from the disk blocks the upload of the index, but not that of the other layers.
Status Uploader::upload_layers(const LayerMap& map) {
  HELIUM_TRY(options_.remote->confirm_ownership());
  std::vector<const LayerFile*> missing;
  for (const LayerDesc& layer : map.index.layout.layers()) {
    const std::shared_ptr<const LayerFile>& file = map.files.at(layer.identity());
    layers_[file->bytes().name()] = {file, map.index.version.sequence};
    if (!file->bytes().is_uploaded()) missing.push_back(file.get());
  }
  Status result;
  for (size_t first = 0; first < missing.size(); first += kLayersPerBatch) {
    std::vector<Status> puts(std::min(kLayersPerBatch, missing.size() - first));
    (void)for_each_concurrently(puts.size(), options_.scheduler ? puts.size() : 1, [&](size_t i) {
      puts[i] = missing[first + i]->bytes().upload(canceled_);
      return Status();
    });
    if (std::ranges::any_of(puts, &Status::has_value)) HELIUM_TRY(options_.remote->confirm_ownership());
    for (size_t i = 0; i < puts.size(); ++i) {
      if (!puts[i]) continue;
      missing[first + i]->bytes().mark_uploaded();
      options_.counters->uploaded_bytes += missing[first + i]->desc().file_size;
    }
    options_.disk_budget->enforce();
    for (const Status& put : puts) {
      if (!put && put.error().code != ErrorCode::kCorrupt) return put;
      if (!put) result = put;
    }
  }
  return result;
}

// Rewrites the local index with this process's generation before it is uploaded, so that the local index is never older
// than an uploaded one. If the disk is full, this uploads and evicts layers to free space for it.
Status Uploader::publish_own_generation() {
  const IndexVersion version = state_.map()->index.version;
  if (version.generation == options_.remote->generation() && version != initial_version_) return {};
  Status published = state_.publish([](TimelineIndex&) {});
  if (!published && published.error().code == ErrorCode::kNoSpace) {
    (void)upload_layers(*state_.map());
    options_.disk_budget->evict_bytes(options_.limits.job_bytes);
  }
  return published;
}

Status Uploader::upload() {
  const MutexLock lock(mutex_);
  RemoteTenant& remote = *options_.remote;
  if (canceled_) return fail(ErrorCode::kCanceled, "could not upload layers: the timeline is stopping");
  if (remote.is_lost()) return fail(remote.mark_lost());
  if (!has_begun_)
    return fail(ErrorCode::kUnavailable,
                "the tenant is not attached yet: object store " + remote.store()->describe() + " has not responded");
  HELIUM_TRY(publish_own_generation());
  const std::shared_ptr<const LayerMap> map = state_.map();
  if (uploaded_version_ == map->index.version) return {};
  HELIUM_TRY(upload_layers(*map));
  indexes_.insert(map->index.version);
  HELIUM_TRY(remote.put_index(map->index));
  HELIUM_TRY(remote.confirm_ownership());
  uploaded_version_ = map->index.version;
  uploaded_lsn_ = confirmed_lsn_ = map->index.disk_consistent_lsn.bytes();
  return {};
}

// Removing objects needs no new check that this process still owns the tenant. upload() confirmed the ownership after
// uploading the index, so any later owner starts from that index or a newer one. Those do not reference the removed
// layers, and layer names are never reused.
Status Uploader::remove_unreferenced() {
  const MutexLock lock(mutex_);
  if (confirmed_lsn_ == 0 || canceled_ || options_.clock() < remove_not_before_) return {};
  const TimelineId timeline = state_.map()->index.timeline_id;
  std::vector<std::string> names, keys;
  for (const auto& [name, layer] : layers_) {
    if (layer.last_referenced_sequence >= uploaded_version_.sequence || !layer.file.expired()) continue;
    names.push_back(name);
    keys.push_back(options_.remote->layer_prefix(timeline) + name);
  }
  auto first_retained = indexes_.find(uploaded_version_);
  for (size_t count = 1; count < kRetainedIndexes && first_retained != indexes_.begin(); ++count) --first_retained;
  for (auto index = indexes_.begin(); index != first_retained; ++index)
    keys.push_back(options_.remote->index_key(timeline, *index));
  if (!keys.empty()) HELIUM_TRY(options_.remote->store()->remove_many(keys));
  for (const std::string& name : names) layers_.erase(name);
  indexes_.erase(indexes_.begin(), first_retained);
  return {};
}

// The mutex excludes this process's removals. If a later owner removes the layer meanwhile, the put only leaves an
// unreferenced object.
Result<bool> Uploader::repair_layer(const std::string& key) {
  const MutexLock lock(mutex_);
  if (canceled_) return fail(ErrorCode::kCanceled, "could not repair a layer: the timeline is stopping");
  RemoteTenant& remote = *options_.remote;
  const std::shared_ptr<const LayerMap> map = state_.map();
  for (const auto& [identity, file] : map->files) {
    if (remote.layer_prefix(map->index.timeline_id) + file->bytes().name() != key) continue;
    const std::filesystem::path path = file->bytes().path();
    HELIUM_ASSIGN(Bytes local, options_.disk->read_all(path));
    HELIUM_ASSIGN(const Bytes verified, verify_layer(std::move(local), path.parent_path(), file->desc()));
    HELIUM_TRY(remote.confirm_ownership());
    HELIUM_TRY(remote.store()->put(key, verified, PutMode::kReplace));
    return true;
  }
  return false;
}

}  // namespace helium::layer
