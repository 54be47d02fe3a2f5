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
  const MutexLock index_lock(index_mutex_);
  indexes_ = remote_objects.indexes;
  if (!remote_objects.indexes.empty()) initial_version_ = map->index.version;
  for (const auto& [name, size] : remote_objects.layers) unreferenced_[name];
  track_layers(*map);
  bool has_all_layers = true;
  for (const auto& [identity, file] : map->files) {
    const auto object = remote_objects.layers.find(file->bytes().name());
    if (object != remote_objects.layers.end() && object->second == file->desc().file_size)
      file->bytes().mark_uploaded();
    else
      has_all_layers = false;
  }
  if (has_all_layers) complete_index_ = map->index;
  if (!has_all_layers || remote_objects.newest() != map->index.version) return;
  uploaded_version_ = map->index.version;
  set_uploaded(map->index);
}

void Uploader::set_uploaded(const TimelineIndex& index) {
  const MutexLock lock(summary_mutex_);
  summary_ = {index.retention, index.ownership.striping.count, index.former_ancestor.is_valid()};
  uploaded_lsn_ = index.disk_consistent_lsn.bytes();
}

std::optional<IndexSummary> Uploader::uploaded_summary() const {
  const MutexLock lock(summary_mutex_);
  return summary_;
}

bool Uploader::has_work() const {
  const MutexLock lock(mutex_);
  const std::shared_ptr<const LayerMap> map = state_.map();
  return has_begun_ && !options_.remote->is_lost() &&
         (uploaded_version_ != map->index.version || !unreferenced_.empty());
}

void Uploader::track_layers(const LayerMap& map) {
  map.index.layout.for_each_changed_entry(tracked_, [&](const LayoutEntry& entry, int sign) REQUIRES(mutex_) {
    const uint64_t identity = entry.layer->identity();
    if (sign > 0 && !files_.contains(identity)) {
      files_[identity] = map.files.at(identity);
      missing_.push_back(identity);
      unreferenced_.erase(layer_name(*entry.layer));
    } else if (sign < 0 && files_.contains(identity) && !map.files.contains(identity)) {
      unreferenced_[layer_name(*entry.layer)] = {files_.extract(identity).mapped(), map.index.version.sequence};
    }
  });
  tracked_ = map.index.layout;
  std::erase_if(missing_, [&](uint64_t identity) {
    return !map.files.contains(identity) || map.files.at(identity)->bytes().is_uploaded();
  });
}

// Checks our ownership claim in the object store before and after each batch. This also detects a wrong location, such
// as an empty mount point, because the claim object is missing there.
// A layer that cannot be read from the disk blocks the upload of the index, but not that of the other layers.
Status Uploader::upload_layers(const LayerMap& map) {
  HELIUM_TRY(options_.remote->confirm_ownership());
  track_layers(map);
  std::vector<const LayerFile*> missing;
  for (const uint64_t identity : missing_) missing.push_back(map.files.at(identity).get());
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
  if (result) missing_.clear();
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
  const MutexLock index_lock(index_mutex_);
  HELIUM_TRY(upload_index(map->index));
  uploaded_version_ = map->index.version;
  return {};
}

// If the index needs a new version, it gets one that no local index ever has. An attach would otherwise mistake it for
// the local index, which has more layers. The current leases are valid in it, because an older index retains all that a
// newer one does.
Status Uploader::upload_index(TimelineIndex index) {
  RemoteTenant& remote = *options_.remote;
  if (index.version <= spent_version_) {
    HELIUM_TRY(state_.publish([&](TimelineIndex& local) {
      index.version = {remote.generation(), ++local.version.sequence};
      index.leases = local.leases;
    }));
    spent_version_ = index.version;
  }
  complete_index_ = index;
  IndexEncoder encoder = encoder_;
  const IndexFiles files = encoder.encode(index, options_.inline_index_bytes, options_.random);
  for (const auto& [name, content] : files.edit_files) {
    edit_files_[encoder.files().back().id];
    HELIUM_TRY(remote.store()->put(remote.layer_prefix(index.timeline_id) + name, content, PutMode::kReplace));
    HELIUM_TRY(remote.confirm_ownership());
  }
  encoder_ = std::move(encoder);  // From here on, a retry of this version yields the same bytes.
  for (const EditFile& file : encoder_.files()) edit_files_[file.id] = index.version;
  indexes_.insert(index.version);
  HELIUM_TRY(remote.put_index(index.timeline_id, index.version, files.index));
  HELIUM_TRY(remote.confirm_ownership());
  confirmed_version_ = index.version;
  confirmed_lsn_ = index.disk_consistent_lsn.bytes();
  set_uploaded(index);
  return {};
}

Result<bool> Uploader::upload_leases() {
  const MutexLock index_lock(index_mutex_);
  if (!complete_index_ || canceled_) return false;
  const std::shared_ptr<const LayerMap> map = state_.map();
  bool lacks_layers = false;
  map->index.layout.for_each_changed_entry(complete_index_->layout, [&](const LayoutEntry& entry, int sign) {
    lacks_layers = lacks_layers || (sign > 0 && !map->file_of(entry)->bytes().is_uploaded());
  });
  if (!lacks_layers) return false;
  HELIUM_TRY(options_.remote->confirm_ownership());
  spent_version_ = std::max(spent_version_, complete_index_->version);
  HELIUM_TRY(upload_index(*complete_index_));
  return true;
}

Status Uploader::replace_index() {
  const MutexLock index_lock(index_mutex_);
  spent_version_ = state_.map()->index.version;
  encoder_ = {};
  return state_.publish([](TimelineIndex&) {});
}

// Removing objects needs no new check that this process still owns the tenant. upload() confirmed the ownership after
// uploading the index, so any later owner starts from that index or a newer one. Those do not reference the removed
// layers, and layer names are never reused.
Status Uploader::remove_unreferenced() {
  const MutexLock lock(mutex_);
  if (confirmed_lsn_ == 0 || canceled_ || options_.clock() < remove_not_before_) return {};
  const TimelineId timeline = state_.map()->index.timeline_id;
  std::vector<std::string> names, keys;
  for (const auto& [name, layer] : unreferenced_) {
    if (layer.since_sequence > uploaded_version_.sequence || !layer.file.expired()) continue;
    names.push_back(name);
    keys.push_back(options_.remote->layer_prefix(timeline) + name);
  }
  MutexLock index_lock(index_mutex_);
  std::vector<uint64_t> edit_ids;
  for (const auto& [id, last_version] : edit_files_) {
    if (last_version >= confirmed_version_) continue;
    edit_ids.push_back(id);
    keys.push_back(options_.remote->layer_prefix(timeline) + EditFile{id}.name());
  }
  auto first_retained = indexes_.find(confirmed_version_);
  for (size_t count = 1; count < kRetainedIndexes && first_retained != indexes_.begin(); ++count) --first_retained;
  for (auto index = indexes_.begin(); index != first_retained; ++index)
    keys.push_back(options_.remote->index_key(timeline, *index));
  index_lock.unlock();
  if (!keys.empty()) HELIUM_TRY(options_.remote->store()->remove_many(keys));
  for (const std::string& name : names) unreferenced_.erase(name);
  index_lock.lock();
  for (const uint64_t id : edit_ids) edit_files_.erase(id);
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
