// WarmCopy is the directory in which a secondary keeps the indexes and layer extents that a tenant's heat map lists.
//
//   <dir>/timelines/TIMELINE/index   a copy of an index, next to its edit files and an empty directory `layers`
//   <dir>/layers/TIMELINE.NAME       a sparse file of the layer's size
//   <dir>/resident                   a heat map of what these files hold; it is replaced after they are synced
//
// The copy only reads the object store, and nothing in it is trusted. An attach uses an index only if the object store
// lists that version as the newest, and a layer only if that index has it. Layer names are never reused. Reads check
// the layer's header and each block's checksum, and fall back to the object store (files/layer_bytes.h).
// Errors: those of the disk and the object store, and kCanceled after close(). One thread may use the object, except
// that any thread may call close(). The const functions may run concurrently with each other.

#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>

#include "common/base/threads/mutex.h"
#include "common/io/disk.h"
#include "pageserver/layer/format/heat_map.h"
#include "pageserver/layer/remote/remote_tenant.h"

namespace helium::layer {

class WarmCopy {
 public:
  // Loads the copy. Whatever is missing, has the wrong size or cannot be decoded counts as not downloaded.
  WarmCopy(std::shared_ptr<Disk> disk, std::filesystem::path dir);

  const HeatMap& resident() const { return resident_; }

  // Removes the timelines and layer files that have anything that `wanted` does not list.
  Status drop_unlisted(const HeatMap& wanted);
  // Downloads about `max_bytes` of what is missing, and adds the bytes of layers to `downloaded_bytes`. Returns true if
  // nothing is left to download. Objects that the store no longer has are skipped. Call drop_unlisted() first.
  Result<bool> download(const HeatMap& wanted, const RemoteTenant& remote, uint64_t max_bytes,
                        uint64_t& downloaded_bytes);
  // Waits for a running disk operation, but not for the object store. The directory is not changed afterwards.
  void close();

  // Returns the timeline's index, if the copy has exactly this version intact.
  std::optional<TimelineIndex> index(const TimelineId& timeline, IndexVersion version) const;
  std::filesystem::path timeline_dir(const TimelineId& timeline) const;
  std::filesystem::path layer_path(const TimelineId& timeline, const std::string& name) const;

 private:
  Status change_disk(const std::function<Status()>& change);
  Status save_resident();
  Status download_index(const RemoteTenant& remote, const TimelineId& timeline, IndexVersion version);
  // Downloads the missing extents of one layer, and subtracts their size from `remaining_bytes`.
  Status download_layer(const RemoteTenant& remote, const TimelineId& timeline, const std::string& name,
                        const LayerHeat& wanted, int64_t& remaining_bytes);

  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path dir_;
  HeatMap resident_;
  bool is_saved_ = true;  // False if resident_ differs from its file.

  Mutex mutex_;  // Held while the directory is changed.
  bool is_closed_ GUARDED_BY(mutex_) = false;
};

}  // namespace helium::layer
