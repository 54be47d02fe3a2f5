// An AncestorGroup lets a read search up to 32 consecutive ancestors with about one lookup for each key.
//
// The group keeps a summary of the ancestors. It combines the key filters of their layers, so a read skips those that
// lack its keys. It also has a sorted copy of the block versions of each ancestor that wrote only a few, so a block
// that all of them changed needs no search of 32 files.
//
// Once an ancestor has all its versions up to the branch point, they do not change in meaning. A summary therefore
// stays correct through flushes, compaction and garbage collection. A read always searches an ancestor that, when the
// summary was built:
// - was the root, or had an image layer, which also says which keys do not exist;
// - had not reached the branch point, or no longer retained it;
// - had a layer with too many keys for one filter page, or one that could not be read from the local disk.
//
// Reads build the summary. It takes 0.25 to 1.3 MB of the block cache. Safe from any thread.

#pragma once

#include "pageserver/layer/files/vectored_read.h"

namespace helium::layer {

class StoreReader;  // pageserver/layer/store_reader.h

// An ancestor as its descendants see it.
struct VisibleAncestor {
  const StoreReader* reader;
  const StoreState* state;
  Lsn upto_lsn;  // the branch point
};

class AncestorGroup {
 public:
  // `members` has the nearest ancestor first. They and `cache` must outlive the group.
  AncestorGroup(std::vector<VisibleAncestor> members, BlockCache& cache);

  const VisibleAncestor& oldest() const { return members_.back(); }
  // Continues `read` through all members. Calls `search_member`, nearest first, for those that the summary cannot
  // replace, and returns its first error.
  Status search(VectoredRead& read, const std::function<Status(const VisibleAncestor&)>& search_member) const;

 private:
  BlockCache::Block find_or_build_summary() const;  // may return null

  const std::vector<VisibleAncestor> members_;
  BlockCache& cache_;
  const uint64_t cache_offset_;
  mutable std::atomic<uint32_t> reads_since_build_{0}, reads_before_build_;
};

}  // namespace helium::layer
