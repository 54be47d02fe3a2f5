#include "pageserver/layer/store.h"

#include <ctime>

#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/files/version_cache.h"
#include "common/base/failpoint.h"

namespace helium::layer {
namespace fs = std::filesystem;

StoreOptions StoreOptions::defaults() {
  StoreOptions options;
  if (const uint64_t bytes = failpoint_number(Failpoint::kLayerFreezeBytes).value_or(0)) options.freeze_bytes = bytes;
  if (const uint64_t bytes = failpoint_number(Failpoint::kLayerPartitionBytes).value_or(0)) {
    options.limits.job_bytes = options.limits.job_bytes / options.limits.partition_bytes * bytes;
    options.inline_index_bytes = options.inline_index_bytes * bytes / options.limits.partition_bytes;
    options.limits.partition_bytes = bytes;
  }
  options.block_cache = BlockCache::process_wide();
  static const auto version_cache = std::make_shared<VersionCache>(64 << 20);
  options.version_cache = version_cache;
  options.disk = real_disk();
  options.disk_budget = std::make_shared<DiskBudget>();
  options.counters = std::make_shared<StoreCounters>();
  options.clock = [] { return UnixSeconds{std::time(nullptr)}; };
  options.random = random_u64;
  options.scheduler = Scheduler::process_wide();
  return options;
}

Result<std::shared_ptr<TimelineStore>> TimelineStore::create(const fs::path& dir, CreateOptions create) {
  Disk& disk = *create.store.disk;
  if (!create.start_lsn.is_valid()) return fail(ErrorCode::kInvalid, "could not create timeline: start_lsn is 0");
  if (disk.exists(dir / "index"))
    return fail(ErrorCode::kExists, "could not create timeline: directory '" + dir.string() + "' already has one");
  TimelineIndex index;
  index.timeline_id = create.timeline_id;
  index.start_lsn = index.disk_consistent_lsn = create.start_lsn;
  index.metadata = std::move(create.metadata);
  if (create.store.remote) index.version.generation = create.store.remote->generation();
  if (create.ancestor) {
    if (create.ancestor_lsn != create.start_lsn)
      return fail(ErrorCode::kInvalid, "could not create timeline: start_lsn of a branch must equal its ancestor_lsn");
    index.ancestor = TimelineIndex::Ancestor{create.ancestor->timeline_id(), create.ancestor_lsn};
    index.ownership = create.ancestor->ownership();
    HELIUM_TRY(create.ancestor->history().retain_branch_point(index.timeline_id, create.ancestor_lsn));
  }
  // The index is written last, because the directory is not a timeline without it.
  HELIUM_TRY(disk.make_dir(dir));
  HELIUM_TRY(disk.make_dir(dir / "layers"));
  HELIUM_TRY(disk.replace_file(dir / "index", encode_timeline_index(index)));
  return open(dir, [&](const TimelineId&) { return create.ancestor; }, std::move(create.store));
}

Result<std::shared_ptr<TimelineStore>> TimelineStore::open(const fs::path& dir, const AncestorResolver& resolve,
                                                           StoreOptions options) {
  HELIUM_ASSIGN(TimelineIndex index, read_index(*options.disk, dir));
  std::shared_ptr<TimelineStore> ancestor;
  if (index.ancestor) {
    HELIUM_ASSIGN(ancestor, resolve(index.ancestor->id));
    CHECK(ancestor != nullptr);
    if (ancestor->timeline_id() != index.ancestor->id) {
      return fail(ErrorCode::kInvalid,
                  "could not open timeline '" + dir.string() + "': the given ancestor is not the one in its index");
    }
    HELIUM_TRY(ancestor->history().retain_branch_point(index.timeline_id, index.ancestor->lsn));
  }
  const auto ownership =
      ancestor ? ancestor->state_->tree_ownership() : std::make_shared<TreeOwnership>(index.ownership);
  HELIUM_TRY(ownership->narrow(index.ownership));
  HELIUM_ASSIGN(auto state, StoreState::open(dir, options, std::move(index), ownership));
  return std::shared_ptr<TimelineStore>(new TimelineStore(std::move(options), std::move(state), std::move(ancestor)));
}

TimelineStore::TimelineStore(StoreOptions options, std::unique_ptr<StoreState> state,
                             std::shared_ptr<TimelineStore> ancestor)
    : options_(std::move(options)),
      state_(std::move(state)),
      timeline_id_(index()->timeline_id),
      start_lsn_(index()->start_lsn),
      first_lsn_(index()->first_lsn()),
      branch_point_lsn_(index()->branch_point_lsn()),
      ancestor_(std::move(ancestor)),
      reader_(*state_, options_, ancestor_ ? &ancestor_->reader_ : nullptr, [this] { compactor_.wake(); }),
      compactor_(*state_, options_, stopping_, reader_),
      writer_(*state_, options_, stopping_, compactor_),
      remote_(*state_, options_, stopping_, compactor_),
      history_(*state_, options_, compactor_, remote_, ancestor_ ? &ancestor_->history_ : nullptr) {
  state_->on_published = [this] {
    writer_.wake();
    compactor_.wake();
    remote_.wake();
  };
  state_->tree_ownership()->subscribe(this, [this] { compactor_.wake(); });
}

Status TimelineStore::narrow(pg::Striping striping) {
  HELIUM_TRY(state_->tree_ownership()->narrow({ownership().number, striping}));
  return index()->ownership == ownership() ? Status() : state_->publish([](TimelineIndex&) {});
}

void TimelineStore::stop() {
  stopping_ = true;
  state_->tree_ownership()->unsubscribe(this);
  writer_.stop();
  compactor_.stop();
  remote_.stop();
  state_->close();
}

std::shared_ptr<const TimelineIndex> TimelineStore::index() const {
  const std::shared_ptr<const LayerMap> map = state_->map();
  return {map, &map->index};
}

StoreStats TimelineStore::stats() const {
  StoreStats stats;
  const uint32_t shard_count = ownership().striping.count;
  const std::shared_ptr<const StoreSnapshot> snapshot = state_->snapshot();
  stats.open_bytes = snapshot->open->memory();
  stats.frozen_layers = snapshot->frozen.size();
  for (const auto& layer : snapshot->frozen) stats.frozen_bytes += layer->memory();
  for (const auto& [identity, file] : snapshot->map->files) {
    ++(file->range().is_image() ? stats.image_layers : stats.delta_layers);
    stats.layer_file_bytes += file->desc().file_size;
    if (file->desc().is_unfiltered(shard_count)) stats.unfiltered_bytes += file->desc().file_size;
    if (!file->bytes().is_uploaded()) stats.not_uploaded_bytes += file->desc().file_size;
    stats.resident_bytes += file->bytes().local_bytes();
  }
  const Layout& layout = snapshot->map->index.layout;
  stats.level0_layers = layout.level0.size();
  for (const KeyPartition& partition : layout.partitions) {
    for (size_t i = 1; i < partition.top_deltas_begin(); ++i) {
      const LayoutEntry& shadowed = partition.stack[i - 1];
      if (shadowed.weight > 0)
        stats.history_bytes +=
            static_cast<uint64_t>(1.0 * shadowed.layer->file_size * shadowed.weight / shadowed.layer->weight);
    }
  }
  stats.flushes = writer_.flushes();
  stats.flush_errors = writer_.flush_errors();
  stats.hot_images = writer_.hot_images();
  stats.layers_visited = reader_.layers_visited();
  stats.filter_skips = reader_.filter_skips();
  return stats;
}

}  // namespace helium::layer
