#include "pageserver/layer/remote/fsck.h"

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/testing/memory_disk.h"

namespace helium::layer {
namespace {

Status check_ancestor(const TimelineIndex& index, const std::map<TimelineId, TimelineIndex>& indexes) {
  if (!index.ancestor) return {};
  const auto ancestor = indexes.find(index.ancestor->id);
  if (ancestor == indexes.end())
    return fail(ErrorCode::kCorrupt, "ancestor timeline " + to_string(index.ancestor->id) + " is missing");
  return check_retained(ancestor->second, ancestor->second.retention, KeyRange::all(), index.ancestor->lsn);
}

}  // namespace

bool is_data_error(const Error& error) {
  return error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kTruncated ||
         error.code == ErrorCode::kUnsupportedVersion || error.code == ErrorCode::kNotFound;
}

Result<Bytes> verify_layer(Bytes content, const std::filesystem::path& dir, const LayerDesc& layer) {
  if (content.size() != layer.file_size)
    return fail(ErrorCode::kCorrupt, "layer '" + (dir / layer_name(layer)).string() + "' has the wrong size");
  const auto disk = std::make_shared<MemoryDisk>(std::move(content));
  HELIUM_TRY(LayerFile(disk, std::make_shared<BlockCache>(16 << 20), dir, layer).verify());
  return std::move(disk->content);
}

Status verify_layer_object(const RemoteTenant& remote, const TimelineId& timeline, const LayerDesc& layer) {
  const std::filesystem::path key = remote.layer_prefix(timeline) + layer_name(layer);
  Result<Bytes> bytes = remote.store()->get(key.native());
  if (!bytes && bytes.error().code == ErrorCode::kNotFound)
    return fail(ErrorCode::kNotFound, "object '" + key.string() + "' is missing");
  if (!bytes) return fail(bytes.error());
  HELIUM_TRY(verify_layer(std::move(*bytes), key.parent_path(), layer));
  return {};
}

Result<FsckReport> fsck(const RemoteTenant& remote, const std::function<void(const FsckReport&)>& progress) {
  HELIUM_ASSIGN(auto listing, remote.list());
  FsckReport report;
  const auto report_problem = [&](const TimelineId& id, const Error& error) {
    report.problems.push_back("timeline " + to_string(id) + ": " + error.full_text());
  };
  std::map<TimelineId, TimelineIndex> indexes;
  for (auto& [id, remote_objects] : listing) {
    if (remote_objects.indexes.empty() || remote_objects.is_deleted()) continue;
    ++report.timelines;
    IndexFiles files;
    Result<TimelineIndex> index = remote.get_index(id, remote_objects.newest(), &files);
    for (const auto& [name, content] : files.edit_files) remote_objects.layers.erase(name);
    if (index)
      indexes.emplace(id, std::move(*index));
    else if (index.error().code == ErrorCode::kNotFound)
      return fail(ErrorCode::kUnavailable, "the timeline indexes changed while they were being read", "Try again.");
    else if (is_data_error(index.error()))
      report_problem(id, index.error());
    else
      return fail(std::move(index).error());
  }
  const auto is_still_referenced = [&](const TimelineId& id, const LayerDesc& layer) -> Result<bool> {
    HELIUM_ASSIGN(auto current_listing, remote.list(id));
    if (current_listing[id].is_deleted()) return false;
    HELIUM_ASSIGN(const TimelineIndex index, remote.get_index(id, current_listing[id].newest()));
    return std::ranges::count(index.layout.layers(), layer) > 0;
  };
  for (const auto& [id, index] : indexes) {
    if (const Status ancestor_status = check_ancestor(index, indexes); !ancestor_status)
      report_problem(id, ancestor_status.error());
    for (const LayerDesc& layer : index.layout.layers()) {
      listing[id].layers.erase(layer_name(layer));
      if (const Status verified = verify_layer_object(remote, id, layer); !verified) {
        if (!is_data_error(verified.error())) return fail(verified.error());
        HELIUM_ASSIGN(const bool is_referenced, is_still_referenced(id, layer));
        if (is_referenced) report_problem(id, verified.error());
      }
      ++report.layers;
      report.layer_bytes += layer.file_size;
      if (progress) progress(report);
    }
  }
  for (const auto& [id, remote_objects] : listing) {
    report.unreferenced_layers += remote_objects.layers.size();
    for (const auto& [name, size] : remote_objects.layers) report.unreferenced_bytes += size;
  }
  return report;
}

}  // namespace helium::layer
