// Interpreter: what a store must be told about the meaning of its values, to make images and to forget.
//
// It is asked from the threads of flushes and jobs, with no lock held that reads need, and only at retained LSNs; it reads the
// store.

#pragma once

#include <vector>

#include "layer/retention.h"

namespace helium::layer {

inline constexpr uint64_t kPageBytes = 8192;

// The blocks that exist at one LSN. Blocks have no tombstones: the sizes of forks and SLRU segments say which live.
// One that comes to life again never builds on its earlier versions (docs/invariants.md, 17).
class LiveBlocks {
 public:
  void add(const KeyRange& blocks);  // of one fork or segment; ascending

  bool contains(const Key& key) const;  // keys other than blocks and zero ranges always live
  uint64_t count(const KeyRange& keys) const;

 private:
  std::vector<KeyRange> runs_;
};

class Interpreter {
 public:
  virtual ~Interpreter() = default;

  // False: an ancestor stands before the branch point, and no job may run.
  virtual bool is_ready() const = 0;
  // What the versions of a block come to. After an error they stay as they are: what redo refuses stays refused.
  virtual Result<Bytes> page(const Key& key, Lsn at) const = 0;
  virtual Result<LiveBlocks> live_blocks(Lsn at) const = 0;
  // Reads at `point` go on to these earlier ones: the sources of copied databases.
  virtual Result<std::vector<RetainedPoint>> points_read_from(const RetainedPoint& point) const = 0;
};

}  // namespace helium::layer
