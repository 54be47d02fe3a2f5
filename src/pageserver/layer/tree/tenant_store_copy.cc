// Implements how a shard other than 0 gets a timeline: it copies layers from another shard, and adds an index for them.

#include <fmt/format.h>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/partial_dir.h"
#include "pageserver/layer/tree/tenant_store.h"

namespace helium::layer {

// The source may remove layers meanwhile. The next call then starts from a newer index, and copies only what is new in
// it. The uploader later removes the copies that the final index does not list.
Result<TimelineIndex> TenantStore::copy_layers(const ShardId& source_id, const TimelineId& id,
                                               const pg::BlockOwnership& ownership,
                                               std::chrono::steady_clock::time_point deadline) {
  if (is_deleted(id)) return fail(ErrorCode::kInvalid, fmt::format("timeline {} was deleted", to_string(id)));
  const auto unfinished = [&] {
    return fail(ErrorCode::kUnavailable,
                fmt::format("timeline {} is being copied from shard {}", to_string(id), source_id.number));
  };
  RemoteTenant& own = *options_.remote;
  const RemoteTenant source(own.store(), source_id);
  HELIUM_ASSIGN(auto originals, source.list(id));
  if (originals[id].indexes.empty() || originals[id].is_deleted()) return unfinished();
  HELIUM_ASSIGN(TimelineIndex index, source.get_index(id, originals[id].newest(), nullptr, options_.scheduler ? 8 : 1));
  if (!index.ownership.includes(ownership) || index.former_ancestor.is_valid()) return unfinished();
  HELIUM_TRY(own.confirm_ownership());
  {
    const MutexLock lock(mutex_);
    without_index_.insert(id);
  }
  HELIUM_ASSIGN(auto copies, own.list(id));
  std::vector<LayerDesc> missing = index.layout.layers();
  std::erase_if(missing,
                [&](const LayerDesc& layer) { return copies[id].layers[layer_name(layer)] == layer.file_size; });
  HELIUM_TRY(for_each_concurrently(missing.size(), [&](size_t i) -> Status {
    constexpr size_t kCopiesMin = 16;  // Each call makes progress, however slow the listings were.
    if (i >= kCopiesMin && std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kUnavailable,
                  fmt::format("{}, and {} layers are left", unfinished().error().message, missing.size() - i));
    const std::string name = layer_name(missing[i]);
    return own.store()->copy(source.layer_prefix(id) + name, own.layer_prefix(id) + name);
  }));
  index.ownership = ownership;
  index.leases.clear();
  index.standby_leases.clear();
  return index;
}

Result<std::shared_ptr<TimelineStore>> TenantStore::add(TimelineIndex index) {
  const TimelineId id = index.timeline_id;
  if (find(id) || is_deleted(id) || pending_removals().contains(id))
    return fail(ErrorCode::kInvalid, fmt::format("timeline {} exists or was deleted", to_string(id)));
  HELIUM_ASSIGN(auto objects, index.layout.layers().empty() ? Listing() : options_.remote->list(id));
  HELIUM_TRY(make_names_durable(id, objects[id]));
  HELIUM_TRY(options_.remote->confirm_ownership());
  index.version = {options_.remote->generation(), 1};
  PartialDir dir(*options_.disk, dir_of(id));
  HELIUM_TRY(dir.clear());
  HELIUM_TRY(options_.disk->make_dirs(dir.path() / "layers"));
  HELIUM_TRY(options_.disk->replace_file(dir.path() / "index", encode_timeline_index(index)));
  HELIUM_TRY(dir.publish());
  const Member member = open(id, index);
  if (!member.store) return fail(ErrorCode::kUnavailable, member.broken_reason);
  dir.keep();
  member.store->remote().begin_uploads(objects[id], 0);
  put(member);
  return member.store;
}

}  // namespace helium::layer
