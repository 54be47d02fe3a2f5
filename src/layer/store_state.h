// StoreState: the one mutable pointer of a store, in memory (its snapshot) and on disk (<dir>/index).
//
// Flushes, jobs, cutoffs and leases all count by publish(), and not before. Safe from any thread; readers wait for the
// copy of one pointer at most.

#pragma once

#include <mutex>

#include "layer/layer_map.h"
#include "layer/mem_layer.h"
#include "layer/store_options.h"

namespace helium::layer {

// What a read works on: immutable but for the open layer, which only grows.
struct StoreSnapshot {
  std::shared_ptr<MemLayer> open;
  std::vector<std::shared_ptr<MemLayer>> frozen;  // newest first
  std::shared_ptr<const LayerMap> map;
};

Result<TimelineIndex> read_index(Disk& disk, const std::filesystem::path& dir);

class StoreState {
 public:
  // Compares the folder with the index: logs what is missing, and removes what a crash left and nobody can need.
  static Result<std::unique_ptr<StoreState>> open(const std::filesystem::path& dir, const StoreOptions& options,
                                                  TimelineIndex index);

  const std::shared_ptr<const LayerHome>& home() const { return home_; }
  std::shared_ptr<const StoreSnapshot> snapshot() const;
  std::shared_ptr<const LayerMap> map() const { return snapshot()->map; }
  void freeze_open_layer();

  // Writes the index that `change` makes of the present one, whose new layers are durable. Then readers get it, and lose
  // `flushed`, the oldest frozen layer, in one step; files that it no longer names go with their last reader.
  // Errors: those of the disk; kCorrupt: the layout is none.
  Status publish(const std::function<void(TimelineIndex&)>& change, const MemLayer* flushed = nullptr);
  static bool may_be_on_disk(const Status& published);  // so the new layers must stay
  void make_room_for_flush(Lsn upto);  // what another life left of that WAL goes
  void remove_after_next_index(const std::vector<LayerDesc>& layers);
  // With an object store the version stands still until this is called, when the index was compared with the store's: a stale
  // one must not outgrow that while the store is away.
  void begin_generation(uint32_t generation);
  void close();  // the folder may be somebody else's from now on: publish() answers kCanceled

  std::function<void()> on_published;  // set before the first publish()

 private:
  StoreState(const std::filesystem::path& dir, const StoreOptions& options, const TimelineId& timeline);
  Result<LayerMap::Files> open_files(const TimelineIndex& index);
  void change_snapshot(const std::function<void(StoreSnapshot&)>& change);
  void remove_leftovers(Lsn upto);

  const std::string index_path_;
  const std::function<UnixSeconds()> clock_;
  const std::shared_ptr<const LayerHome> home_;

  std::mutex publish_mutex_;
  std::vector<LayerDesc> leftovers_;  // files of another life; guarded by publish_mutex_, as what follows
  std::vector<LayerDesc> in_doubt_;   // an index that failed may name them
  Lsn birth_lsn_;                     // a layer that begins before it is a promotion's, however far it reaches
  bool is_closed_ = false;
  uint32_t generation_ = 0;

  mutable std::mutex snapshot_mutex_;
  std::shared_ptr<const StoreSnapshot> snapshot_;
};

}  // namespace helium::layer
