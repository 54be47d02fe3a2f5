#include "compute/vfs/preload/index_prefetch.h"

#include <unistd.h>
#include <utility>
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/shared/index_order.h"

namespace helium::vfs {
namespace {

struct IndexScan {
  EntryRef leaf_file;  // Of the latest leaf page. It is empty once that page is in `order`.
  uint32_t leaf_blkno = 0;
  uint32_t previous_relnode = 0, previous_blkno = 0;  // The latest heap block that was fetched after that leaf.
  IndexOrder order;
};
constinit IndexScan g_index_scan;

// The slot may be reused during the read, which only causes wrong hints.
bool load_latest_leaf(IndexScan& scan) {
  const EntryRef file = std::exchange(scan.leaf_file, {});
  if (!file) return false;
  const BlockSnapshot leaf = g_process.arena.read_state(g_process.arena.entry(file.index), scan.leaf_blkno);
  std::byte page[kBlockSize];
  if (leaf.plan() != ReadPlan::kRead ||
      REAL(pread)(blocks_file_fd(), page, kBlockSize, off_t{leaf.slot} * kBlockSize) != ssize_t{kBlockSize})
    return false;
  scan.order.load(page);
  return true;
}

}  // namespace

void prefetch_for_index_scan(EntryRef file, uint32_t blkno, const std::byte* page, bool was_fetched) {
  IndexScan& scan = g_index_scan;
  if (may_be_btree_leaf(page)) {
    scan.leaf_file = file;
    scan.leaf_blkno = blkno;
    scan.previous_relnode = 0;
  }
  if (!was_fetched || !may_be_heap_page(page)) return;
  const Arena& arena = g_process.arena;
  EntryKey key = arena.entry(file.index).key.load();
  if (key.kind != EntryKind::kRelFile || key.sub != 0) return;
  blkno += first_blkno(key);
  const uint32_t previous = std::exchange(scan.previous_blkno, blkno);
  const bool has_previous = std::exchange(scan.previous_relnode, key.relnode) == key.relnode;
  if (blkno == previous + 1 || blkno + 1 == previous) return;  // The agent reads ahead for these.
  // The leaf is parsed only at the second fetch after it, so the lookup of a single row does not pay for that.
  if (has_previous && !scan.order.contains(blkno) && load_latest_leaf(scan)) scan.order.on_fetch(previous);
  for (const uint32_t next : scan.order.on_fetch(blkno)) {
    key.segno = next / kSegmentBlocks;
    const EntryRef segment = arena.find(key);
    if (segment && arena.read_state(arena.entry(segment.index), next % kSegmentBlocks).plan() == ReadPlan::kFetch)
      send_prefetch_hint(segment.index, {next % kSegmentBlocks, 1});
  }
}

}  // namespace helium::vfs
