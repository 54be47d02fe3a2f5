#include "pageserver/layer/remote/warm_copy.h"

#include <algorithm>
#include <set>

#include "pageserver/layer/files/local_index.h"

namespace helium::layer {
namespace {

constexpr size_t kExtentsPerWarmRequest = 16;

bool lists_all_of(const LayerHeat* wanted, const LayerHeat& resident) {
  return wanted != nullptr && wanted->file_size == resident.file_size &&
         std::ranges::equal(resident.extents, wanted->extents, [](bool has, bool wants) { return !has || wants; });
}

// The owner removes objects after a compaction, and lists an index version before it has finished uploading it. A
// damaged object cannot be copied either.
bool is_unusable_object(const Status& status) {
  const ErrorCode code = status.error().code;
  return code == ErrorCode::kNotFound || code == ErrorCode::kCorrupt || code == ErrorCode::kTruncated ||
         code == ErrorCode::kUnsupportedVersion;
}

}  // namespace

WarmCopy::WarmCopy(std::shared_ptr<Disk> disk, std::filesystem::path dir)
    : disk_(std::move(disk)),
      dir_(std::move(dir)),
      resident_(decode_heat_map(disk_->read_all(dir_ / "resident").value_or(Bytes())).value_or(HeatMap())) {
  std::map<std::string, uint64_t> sizes;
  for (const Disk::Entry& file : disk_->list_dir(dir_ / "layers").value_or(std::vector<Disk::Entry>()))
    sizes[file.name] = file.size;
  for (auto& timeline : resident_.timelines) {
    const size_t missing = std::erase_if(timeline.second.layers, [&](const auto& layer) {
      return sizes[layer_path(timeline.first, layer.first).filename()] != layer.second.file_size;
    });
    if (missing > 0) is_saved_ = false;
  }
}

std::filesystem::path WarmCopy::timeline_dir(const TimelineId& timeline) const {
  return dir_ / "timelines" / to_string(timeline);
}

std::filesystem::path WarmCopy::layer_path(const TimelineId& timeline, const std::string& name) const {
  return dir_ / "layers" / (to_string(timeline) + "." + name);
}

std::optional<TimelineIndex> WarmCopy::index(const TimelineId& timeline, IndexVersion version) const {
  Result<TimelineIndex> index = read_index(*disk_, timeline_dir(timeline));
  if (!index || index->timeline_id != timeline || index->version != version) return std::nullopt;
  return std::move(*index);
}

void WarmCopy::close() {
  const MutexLock lock(mutex_);
  is_closed_ = true;
}

Status WarmCopy::change_disk(const std::function<Status()>& change) {
  const MutexLock lock(mutex_);
  if (is_closed_) return fail(ErrorCode::kCanceled, "the secondary was closed");
  return change();
}

Status WarmCopy::save_resident() {
  if (is_saved_) return {};
  HELIUM_TRY(change_disk([&] { return disk_->replace_file(dir_ / "resident", encode_heat_map(resident_)); }));
  is_saved_ = true;
  return {};
}

// The files are removed before `resident` is replaced, because that needs free space. If the process ends in between,
// the constructor notices the missing files.
Status WarmCopy::drop_unlisted(const HeatMap& wanted) {
  const HeatMap before = resident_;
  if (resident_.extent_bytes != wanted.extent_bytes) resident_ = {wanted.extent_bytes, {}};
  std::erase_if(resident_.timelines, [&](const auto& each) { return !wanted.timelines.contains(each.first); });
  std::set<std::filesystem::path> retained;
  for (auto& timeline : resident_.timelines) {
    std::erase_if(timeline.second.layers, [&](const auto& layer) {
      return !lists_all_of(wanted.find(timeline.first, layer.first), layer.second);
    });
    retained.insert(timeline_dir(timeline.first));
    for (const auto& [name, layer] : timeline.second.layers) retained.insert(layer_path(timeline.first, name));
  }
  if (resident_ != before) is_saved_ = false;
  std::vector<std::filesystem::path> paths;
  for (const Disk::Entry& file : disk_->list_dir(dir_ / "layers").value_or(std::vector<Disk::Entry>()))
    paths.push_back(dir_ / "layers" / file.name);
  for (const std::string& name : disk_->list_dirs(dir_ / "timelines").value_or(std::vector<std::string>()))
    paths.push_back(dir_ / "timelines" / name);
  for (const std::filesystem::path& path : paths)
    if (!retained.contains(path)) HELIUM_TRY(change_disk([&] { return disk_->remove_tree(path); }));
  return save_resident();
}

Result<bool> WarmCopy::download(const HeatMap& wanted, const RemoteTenant& remote, uint64_t max_bytes,
                                uint64_t& downloaded_bytes) {
  auto remaining_bytes = static_cast<int64_t>(max_bytes);
  const auto download_missing = [&]() -> Status {
    for (const auto& [id, timeline] : wanted.timelines) {
      if (remaining_bytes <= 0) break;
      if (resident_.timelines[id].index_version != timeline.index_version) {
        const Status status = download_index(remote, id, timeline.index_version);
        if (!status && !is_unusable_object(status)) return status;
        if (status) remaining_bytes -= wanted.extent_bytes;  // An index is small, but costs a request and syncs.
      }
      for (const auto& [name, layer] : timeline.layers) {
        const int64_t before = remaining_bytes;
        const Status status = download_layer(remote, id, name, layer, remaining_bytes);
        downloaded_bytes += static_cast<uint64_t>(before - remaining_bytes);
        if (!status && !is_unusable_object(status)) return status;
      }
    }
    return {};
  };
  const Status downloaded = download_missing();
  HELIUM_TRY(save_resident());
  HELIUM_TRY(downloaded);
  return remaining_bytes > 0;
}

Status WarmCopy::download_index(const RemoteTenant& remote, const TimelineId& timeline, IndexVersion version) {
  IndexFiles files;
  (void)read_index(*disk_, timeline_dir(timeline), &files);
  std::set<std::string> present, listed;
  for (const auto& [name, content] : files.edit_files) present.insert(name);
  HELIUM_TRY(remote.get_index(timeline, version, &files));
  for (const auto& [name, content] : files.edit_files) listed.insert(name);
  for (const std::string& name : present) files.edit_files.erase(name);
  HELIUM_TRY(change_disk([&]() -> Status {
    HELIUM_TRY(disk_->make_dirs(timeline_dir(timeline) / "layers"));
    HELIUM_TRY(write_index(*disk_, timeline_dir(timeline), files));
    return remove_edit_files(*disk_, timeline_dir(timeline),
                             [&](const std::string& name) { return listed.contains(name); });
  }));
  resident_.timelines[timeline].index_version = version;
  is_saved_ = false;
  return {};
}

Status WarmCopy::download_layer(const RemoteTenant& remote, const TimelineId& timeline, const std::string& name,
                                const LayerHeat& wanted, int64_t& remaining_bytes) {
  const std::filesystem::path path = layer_path(timeline, name);
  const uint64_t extent_bytes = resident_.extent_bytes;
  const LayerHeat* resident = resident_.find(timeline, name);
  LayerHeat after =
      resident != nullptr ? *resident : LayerHeat{wanted.file_size, 0, std::vector<bool>(wanted.extents.size())};
  const auto is_missing = [&](size_t i) { return i < wanted.extents.size() && wanted.extents[i] && !after.extents[i]; };
  std::unique_ptr<OpenFile> file;
  const auto write = [&](uint64_t offset, ByteView bytes) -> Status {
    if (!file && resident == nullptr) {
      HELIUM_TRY(disk_->make_dirs(path.parent_path()));
      HELIUM_TRY(disk_->create_filled(path, {}, wanted.file_size, 0));
    }
    if (!file) {
      HELIUM_ASSIGN(file, disk_->open_file(path, Disk::Access::kReadWrite));
    }
    return file->write_at(offset, bytes);
  };
  Status status;
  for (size_t first = 0; first < wanted.extents.size() && remaining_bytes > 0; ++first) {
    if (!is_missing(first)) continue;
    size_t end = first + 1;
    while (end - first < kExtentsPerWarmRequest && is_missing(end)) ++end;
    const uint64_t offset = first * extent_bytes;
    Bytes bytes(std::min(end * extent_bytes, wanted.file_size) - offset);
    status = remote.store()->get_range(remote.layer_prefix(timeline) + name, offset, bytes);
    if (status) status = change_disk([&] { return write(offset, bytes); });
    if (!status) break;
    for (size_t i = first; i < end; ++i) after.extents[i] = true;
    remaining_bytes -= std::ssize(bytes);
  }
  if (!file) return status;
  file->sync();
  disk_->drop_from_page_cache(path);  // The attached tenants have more use for that memory.
  resident_.timelines[timeline].layers[name] = std::move(after);
  is_saved_ = false;
  return status;
}

}  // namespace helium::layer
