// StoreReader::scan_changed() reads the keys of the layers that may have versions in an LSN range.

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {
namespace {

class ChangeScan {
 public:
  ChangeScan(const ChangeQuery& query, const std::function<Status(const Key&)>& visit) : query_(query), visit_(visit) {}

  // Scans the versions up to `at` of one timeline, without its ancestors.
  Status scan(const StoreSnapshot& snapshot, Lsn at) {
    const TimelineIndex& index = snapshot.map->index;
    HELIUM_TRY(check_retained(index, index.retention, query_.keys, at));
    HELIUM_TRY(scan_memory(*snapshot.open, at));
    for (const auto& layer : snapshot.frozen) HELIUM_TRY(scan_memory(*layer, at));
    HELIUM_TRY(scan_stack(*snapshot.map, index.layout.level0, at));
    const Partitions& partitions = index.layout.partitions;
    for (size_t i = index.layout.partition_of(query_.keys.start);
         i < partitions.size() && partitions[i].keys.start < query_.keys.end; ++i) {
      HELIUM_TRY(scan_stack(*snapshot.map, partitions[i].stack, at));
    }
    return {};
  }

 private:
  Status scan_memory(const MemLayer& layer, Lsn at) {
    MemLayer::Iterator keys(layer);
    for (keys.seek(query_.keys.start); keys.valid() && keys.key() < query_.keys.end; keys.next()) {
      const MemLayer::Entry* entry = keys.newest();
      while (entry != nullptr && at < entry->lsn) entry = entry->older;
      if (entry != nullptr && query_.after < entry->lsn) HELIUM_TRY(visit_(keys.key()));
    }
    return {};
  }

  // An image layer keeps the LSN of each key's newest version, so it stands for all the deltas below it.
  Status scan_stack(const LayerMap& map, const std::vector<LayoutEntry>& stack, Lsn at) {
    for (const LayoutEntry& entry : entries_for(stack, at)) {
      const KeyRange keys = entry.covers.keys.intersect(query_.keys);
      const Lsn after = std::max(query_.after, entry.covers.floor_lsn()), upto = std::min(at, entry.covers.last_lsn());
      if (!entry.layer || keys.empty() || upto <= after) continue;
      LayerCursor cursor(map.file_of(entry), Caching::kBypass);
      HELIUM_TRY(cursor.seek({keys.start, Lsn()}));
      for (Key last_visited; cursor.valid() && cursor.entry().position.key < keys.end;) {
        const auto& position = cursor.entry().position;
        if (after < position.lsn && position.lsn <= upto && position.key != last_visited) {
          last_visited = position.key;
          HELIUM_TRY(visit_(last_visited));
        }
        if (entries_read_++ % 256 == 0 && std::chrono::steady_clock::now() > query_.deadline) {
          return fail(ErrorCode::kTimeout, "the search for changed keys took too long");
        }
        HELIUM_TRY(cursor.next());
      }
    }
    return {};
  }

  const ChangeQuery& query_;
  const std::function<Status(const Key&)>& visit_;
  uint64_t entries_read_ = 0;
};

}  // namespace

Status StoreReader::scan_changed(const ChangeQuery& query, const std::function<Status(const Key&)>& visit) const {
  if (query.keys.empty()) return {};
  ChangeScan scan(query, visit);
  Lsn at = query.at;
  for (const StoreReader* store = this; store != nullptr && query.after < at; store = store->source_) {
    HELIUM_TRY(scan.scan(*store->state_.snapshot(), at));
    at = std::min(at, store->start_lsn_);
  }
  return {};
}

}  // namespace helium::layer
