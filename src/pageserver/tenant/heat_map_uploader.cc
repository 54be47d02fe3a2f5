#include "pageserver/tenant/heat_map_uploader.h"

namespace helium::pageserver {

HeatMapUploader::HeatMapUploader(const std::filesystem::path& tenant_dir, const layer::StoreOptions& options)
    : flag_file_(tenant_dir / "has_secondary"), options_(options), is_enabled_(options.disk->exists(flag_file_)) {}

Status HeatMapUploader::set_enabled(bool is_enabled) {
  const MutexLock lock(flag_mutex_);
  if (is_enabled == is_enabled_) return {};
  Disk& disk = *options_.disk;
  HELIUM_TRY(is_enabled ? disk.replace_file(flag_file_, {}) : disk.remove_tree(flag_file_));
  HELIUM_TRY(disk.sync_dir(flag_file_.parent_path()));
  due_at_ = std::chrono::steady_clock::time_point();
  is_enabled_ = is_enabled;
  return {};
}

Result<bool> HeatMapUploader::upload(const layer::TenantStore& stores) {
  const MutexLock lock(mutex_);
  due_at_ = std::chrono::steady_clock::now() + kPeriod;
  layer::RemoteTenant& remote = *stores.remote();
  if (!uploaded_) {
    // Continue the heat map of the previous process or owner. Otherwise the secondary would drop all that this process
    // has not read yet.
    Result<layer::HeatMap> stored = remote.get_heat_map();
    const ErrorCode code = stored ? ErrorCode() : stored.error().code;
    if (stored)
      uploaded_ = std::move(*stored);
    else if (code != ErrorCode::kNotFound && code != ErrorCode::kCorrupt && code != ErrorCode::kUnsupportedVersion)
      return fail(std::move(stored).error());
  }
  layer::HeatMap local{static_cast<uint32_t>(options_.extent_bytes), {}};
  for (const layer::TenantStore::Member& member : stores.members())
    if (member.store) local.timelines[member.id] = member.store->remote().heat();
  layer::HeatMap next = layer::next_heat_map(uploaded_.value_or(layer::HeatMap()), std::move(local), options_.clock());
  if (next == uploaded_) return false;
  uploaded_.reset();  // A failed upload may still take effect.
  HELIUM_TRY(remote.put_heat_map(next));
  uploaded_ = std::move(next);
  return true;
}

}  // namespace helium::pageserver
