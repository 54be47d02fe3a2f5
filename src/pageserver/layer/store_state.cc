#include "pageserver/layer/store_state.h"

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/remote/remote_tenant.h"

namespace helium::layer {
namespace {
thread_local const StoreState::Pin* current_pin = nullptr;
}  // namespace

StoreState::Pin::Pin(const StoreState& state, std::shared_ptr<const LayerMap> map)
    : state_(state),
      snapshot_(std::make_shared<StoreSnapshot>(StoreSnapshot{std::make_shared<MemLayer>(), {}, std::move(map)})) {
  CHECK(current_pin == nullptr);
  current_pin = this;
}

StoreState::Pin::~Pin() { current_pin = nullptr; }

StoreState::StoreState(const std::filesystem::path& dir, const StoreOptions& options, const TimelineId& timeline)
    : dir_(dir),
      inline_index_bytes_(options.inline_index_bytes),
      counters_(options.counters),
      clock_(options.clock),
      layer_context_(std::make_shared<LayerContext>(
          LayerContext{options.disk, dir / "layers", options.block_cache, options.disk_budget,
                       options.remote ? options.remote->store() : nullptr,
                       options.remote ? options.remote->layer_prefix(timeline) : "", options.extent_bytes,
                       options.random, options.remote ? options.remote->claim_prefix() : "", !options.scheduler})) {}

Result<std::unique_ptr<StoreState>> StoreState::open(const std::filesystem::path& dir, const StoreOptions& options,
                                                     TimelineIndex index,
                                                     std::shared_ptr<TreeOwnership> tree_ownership) {
  std::unique_ptr<StoreState> state(new StoreState(dir, options, index.timeline_id));
  state->tree_ownership_ = std::move(tree_ownership);
  const MutexLock publish_lock(state->publish_mutex_);
  HELIUM_ASSIGN(LayerFiles files, state->open_files(index));
  const MutexLock snapshot_lock(state->snapshot_mutex_);
  state->snapshot_ = std::make_shared<const StoreSnapshot>(
      StoreSnapshot{std::make_shared<MemLayer>(),
                    {},
                    std::make_shared<const LayerMap>(LayerMap{std::move(index), std::move(files)})});
  return state;
}

// A layer that the index does not list was either left by a crash, or belongs to a newer index that was replaced by an
// older copy and may be restored. It is therefore removed only if all layers of the index are present and the index's
// disk_consistent_lsn has reached that layer's end LSN.
Result<LayerFiles> StoreState::open_files(const TimelineIndex& index) {
  Disk& disk = *layer_context_->disk;
  if (!disk.exists(layer_context_->dir)) HELIUM_TRY(disk.make_dirs(layer_context_->dir));
  HELIUM_ASSIGN(const std::vector<Disk::Entry> entries, disk.list_dir(layer_context_->dir));
  // File sizes by file name. The map is sorted, so that files are processed in a fixed order and the model test is
  // deterministic. Hash order would vary, because the names of partially written files differ between runs.
  std::map<std::string, uint64_t> sizes;
  for (const Disk::Entry& entry : entries) sizes[entry.name] = entry.size;

  std::map<uint64_t, std::shared_ptr<const LayerFile>> files;
  bool has_all_layers = true;
  for (const LayerDesc& layer : index.layout.layers()) {
    const auto found = sizes.extract(layer_name(layer));
    const auto& file = files[layer.identity()] =
        std::make_shared<const LayerFile>(layer_context_, layer, !found.empty());
    if ((found && found.mapped() == layer.file_size) || (layer_context_->store && index.version.generation > 0))
      continue;
    has_all_layers = false;
    log::error(found ? "layer file has the wrong size, reads that need it will fail"
                     : "layer file is missing, reads that need it will fail",
               {{"path", file->bytes().path()}, {"expected", layer.file_size}});
  }
  for (const auto& [name, size] : sizes) {
    const std::string path = layer_context_->dir + "/" + name;
    const std::optional<LayerDesc> layer = parse_layer_name(name);
    if (name.ends_with(LayerBytes::kPartSuffix)) {
      (void)disk.remove_file(path);
    } else if (layer && has_all_layers && (layer->id != 0 || layer->range.last_lsn() > index.disk_consistent_lsn)) {
      leftovers_.push_back(*layer);
    } else {
      log::warn("ignoring a file that is not listed in the timeline index", {{"path", path}});
    }
  }
  // A killed process may have renamed its index into place without syncing the directory. Sync it now, because the
  // previous index references files that are about to be removed, and because without an object store we report this
  // index as durable.
  if (!leftovers_.empty() || !layer_context_->store) HELIUM_TRY(disk.sync_dir(dir_));
  branch_point_lsn_ = index.branch_point_lsn();
  remove_leftovers(index.disk_consistent_lsn);
  index.layout.for_each_entry([&](const LayoutEntry& entry) REQUIRES(publish_mutex_) {
    if (entry.layer) ++entry_counts_[entry.layer->identity()];
  });
  LayerFiles sorted;
  for (const auto& file : files) sorted.push_back(file);
  return sorted;
}

void StoreState::remove_leftovers(Lsn upto) {
  std::erase_if(leftovers_, [&](const LayerDesc& layer) REQUIRES(publish_mutex_) {
    if (layer.range.last_lsn() > upto && layer.range.lsns.start() > branch_point_lsn_) return false;
    const std::string path = layer_context_->dir + "/" + layer_name(layer);
    log::info("removing a layer file that is not listed in the timeline index", {{"path", path}});
    const Status removed = layer_context_->disk->remove_file(path);
    return removed || removed.error().code == ErrorCode::kNotFound;
  });
}

std::shared_ptr<const StoreSnapshot> StoreState::snapshot() const {
  if (current_pin != nullptr && &current_pin->state_ == this) return current_pin->snapshot_;
  const MutexLock lock(snapshot_mutex_);
  return snapshot_;
}

void StoreState::change_snapshot(const std::function<void(StoreSnapshot&)>& change) {
  std::shared_ptr<const StoreSnapshot> previous;  // freed after the lock is released
  const MutexLock lock(snapshot_mutex_);
  auto next = std::make_shared<StoreSnapshot>(*snapshot_);
  change(*next);
  previous = std::exchange(snapshot_, std::move(next));
}

void StoreState::freeze_open_layer() {
  change_snapshot([](StoreSnapshot& next) {
    next.frozen.insert(next.frozen.begin(), std::exchange(next.open, std::make_shared<MemLayer>()));
  });
}

Status StoreState::publish(const std::function<void(TimelineIndex&)>& change, const MemLayer* flushed) {
  CHECK(current_pin == nullptr);
  const MutexLock lock(publish_mutex_);
  if (is_closed_) return fail(ErrorCode::kCanceled, "the timeline is closed");
  const std::shared_ptr<const LayerMap> previous = map();
  auto next = std::make_shared<LayerMap>(*previous);
  TimelineIndex& index = next->index;
  change(index);
  index.ownership = ownership();
  if (generation_ != 0 || !layer_context_->store)
    index.version = {std::max(generation_, index.version.generation), index.version.sequence + 1};
  add_sample(index.samples, {index.disk_consistent_lsn, clock_()});
  HELIUM_TRY(index.layout.check_changes(index.disk_consistent_lsn, previous->index.layout,
                                        previous->index.disk_consistent_lsn));
  HELIUM_TRY(write_next_index(index));
  for (const LayerDesc& layer : std::exchange(maybe_referenced_, {})) leftovers_.push_back(layer);
  remove_leftovers(index.disk_consistent_lsn);

  update_files(*previous, *next);
  change_snapshot([&](StoreSnapshot& snapshot) {
    snapshot.map = next;
    if (flushed == nullptr) return;
    CHECK(!snapshot.frozen.empty() && snapshot.frozen.back().get() == flushed);
    snapshot.frozen.pop_back();
  });
  on_published();
  return {};
}

Status StoreState::write_next_index(const TimelineIndex& index) {
  IndexEncoder encoder = encoder_;
  const IndexFiles files = encoder.encode(index, inline_index_bytes_, layer_context_->random);
  const Status written = write_index(*layer_context_->disk, dir_, files);
  const bool has_new_base = encoder.files().size() != encoder_.files().size() + files.edit_files.size();
  may_have_unlisted_edit_files_ |= !written || has_new_base;
  HELIUM_TRY(written);
  encoder_ = std::move(encoder);
  counters_->index_bytes += files.index.size() + (files.edit_files.empty() ? 0 : encoder_.files().back().size);
  if (!may_have_unlisted_edit_files_) return {};
  std::set<std::string> listed;
  for (const EditFile& file : encoder_.files()) listed.insert(file.name());
  may_have_unlisted_edit_files_ =
      !remove_edit_files(*layer_context_->disk, dir_, [&](const std::string& name) { return listed.contains(name); });
  return {};
}

void StoreState::update_files(const LayerMap& previous, LayerMap& next) {
  std::map<uint64_t, const LayerDesc*> changed;
  next.index.layout.for_each_changed_entry(previous.index.layout,
                                           [&](const LayoutEntry& entry, int sign) REQUIRES(publish_mutex_) {
                                             entry_counts_[entry.layer->identity()] += sign;
                                             changed[entry.layer->identity()] = &*entry.layer;
                                           });
  for (const auto& [identity, layer] : changed) {
    if (entry_counts_[identity] == 0) {
      entry_counts_.erase(identity);
      next.files.at(identity)->bytes().retire();
      next.files.erase(next.files.position_of(identity));
    } else if (!next.files.contains(identity)) {
      next.files.insert(next.files.position_of(identity),
                        {identity, std::make_shared<const LayerFile>(layer_context_, *layer, true)});
    }
  }
}

bool StoreState::may_be_on_disk(const Status& published) {
  const ErrorCode code = published ? ErrorCode() : published.error().code;
  return code != ErrorCode::kNoSpace && code != ErrorCode::kCanceled && code != ErrorCode::kCorrupt;
}

void StoreState::remove_after_next_index(const std::vector<LayerDesc>& layers) {
  const MutexLock lock(publish_mutex_);
  maybe_referenced_.insert(maybe_referenced_.end(), layers.begin(), layers.end());
}

void StoreState::remove_leftovers_before_flush(Lsn upto) {
  const MutexLock lock(publish_mutex_);
  remove_leftovers(upto);
}

void StoreState::begin_generation(uint32_t generation) {
  const MutexLock lock(publish_mutex_);
  generation_ = generation;
}

void StoreState::close() {
  const MutexLock lock(publish_mutex_);
  is_closed_ = true;
}

}  // namespace helium::layer
