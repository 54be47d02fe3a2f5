// Interpreter gives a store the meaning of its otherwise opaque values. The store needs it to create page images and to
// collect garbage.
//
// The store calls it from flush and job threads, and only at retained LSNs. No lock that reads need is held during a
// call, because the interpreter reads from the store. It must read on the calling thread (StoreState::Pin).

#pragma once

#include <vector>

#include "common/pg/block_ownership.h"
#include "pageserver/layer/compaction/retention.h"
#include <memory>

namespace helium::layer {

inline constexpr uint64_t kPageBytes = 8192;

// The set of blocks that exist at one LSN. Blocks have no tombstones, so the sizes of forks and SLRU segments determine
// which blocks are live. A block that is created again never depends on its earlier versions
// (docs/internals/invariants.md, 17).
class LiveBlocks {
 public:
  void add(const KeyRange& blocks);  // Adds the blocks of one fork or segment. Ranges must be added in ascending order.

  // Returns true if the key's block exists. Keys that are neither blocks nor ranges of zero pages always count as
  // existing.
  bool contains(const Key& key) const;
  // Returns the number of live blocks in the range that belong to `ownership`.
  uint64_t count(const KeyRange& keys, const pg::BlockOwnership& ownership = {}) const;
  size_t forks() const { return runs_.size(); }  // returns the number of forks and segments that have blocks
  // Replaces the blocks of one fork or segment, whose possible keys are `fork`, by those that `source` has there.
  void replace(const KeyRange& fork, const LiveBlocks& source);

  uint64_t memory_bytes() const { return runs_.size() * sizeof(KeyRange); }
  std::shared_ptr<void> reservation;  // keeps memory_bytes() in the tenant's account; may be null

 private:
  std::vector<KeyRange> runs_;
};

class Interpreter {
 public:
  virtual ~Interpreter() = default;

  // Returns false while an ancestor timeline has not yet ingested WAL up to the branch point. No compaction job may run
  // in that state.
  virtual bool is_ready() const = 0;
  // Reconstructs the page of a block at `at`. After an error the store keeps the block's versions unchanged, so a page
  // that fails redo continues to fail.
  virtual Result<Bytes> page(const Key& key, Lsn at) const = 0;
  // Returns false if a record says more about a block than the page after it does. It then stays while it is retained.
  virtual bool can_replace_by_image(const Key&, ByteView /*record*/) const { return true; }
  // Returns the blocks of the forks and SLRU segments whose size keys are in `sizes`. It may include further ones.
  virtual Result<LiveBlocks> live_blocks(const KeyRange& sizes, Lsn at) const = 0;
  // Returns the earlier LSNs that reads at `point` depend on. A database created by file copy reads its unchanged
  // blocks from the source database at the LSN of the copy.
  virtual Result<std::vector<RetainedPoint>> copy_source_points(const RetainedPoint& point) const = 0;
};

}  // namespace helium::layer
