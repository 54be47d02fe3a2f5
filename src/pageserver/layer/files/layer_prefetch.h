// Plans the downloads of a read whose layers are only in the object store, so that they run side by side.
//
// Downloads only put bytes on the local disk. The read itself follows as usual, so a wrong plan cannot change a result.
// All functions are safe from any thread.

#pragma once

#include <span>
#include "pageserver/layer/files/layer_map.h"
#include "pageserver/layer/files/vectored_read.h"

namespace helium::layer {

// Call it before searching `next` for `keys`. If that search needs the object store, this requests the indexes of
// `next` and of all older layers of these keys, waits for them, and requests all data blocks. Returns only retryable
// errors.
Status prefetch_for_lookup(const LayerMap& map, const LayoutEntry& next, std::span<const KeyRead> keys, Lsn at);

// Requests all data that the entries have in a key range. It waits for indexes if the thread's ReadTierLimit allows
// that.
void prefetch_entries(const LayerMap& map, std::span<const LayoutEntry> entries, const KeyRange& keys);

// Call it with each batch of a scan, in ascending order. It requests the scan's current and next key partition, and
// does not wait.
void prefetch_for_scan(const LayerMap& map, std::span<const KeyRead> keys, Lsn at);

}  // namespace helium::layer
