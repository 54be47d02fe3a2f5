// Residues stores the residues of blocks that were evicted while a transaction that wrote them may still have been
// running. A residue is the part of a page that running transactions need and that redo does not restore
// (common/pg/page/page_residue.h).
//
// A block's cell refers to its residue by number. Equal residues are stored once, so a COPY of any size needs only one.
// A residue is dropped when those transactions have ended for all blocks that use it. Memory use is limited to
// `bytes_max`.
//
// Threads: Thread-safe.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <unordered_map>

#include "common/base/threads/mutex.h"
#include "common/pg/page/page_residue.h"
#include "compute/vfs/eviction/write_clock.h"

namespace helium::vfs {

class Residues {
 public:
  explicit Residues(uint64_t bytes_max = uint64_t{64} << 20) : bytes_max_(bytes_max) {}

  // Stores a residue and returns its number, which is 0 for an empty residue. Returns nothing if the limit is reached.
  // Numbers are never reused.
  std::optional<uint32_t> add(pg::PageResidue residue, uint32_t stamp);
  // Returns nothing if the residue is no longer needed.
  std::optional<pg::PageResidue> find(uint32_t number) const;
  void drop_settled(const Horizon& horizon);
  uint64_t bytes() const;

 private:
  struct Use {
    uint32_t number;
    uint32_t last_stamp;
  };
  const uint64_t bytes_max_;
  mutable Mutex mutex_;
  std::map<pg::PageResidue, Use> uses_ GUARDED_BY(mutex_);
  std::unordered_map<uint32_t, const pg::PageResidue*> by_number_ GUARDED_BY(mutex_);
  uint32_t last_number_ GUARDED_BY(mutex_) = 0;
  uint64_t bytes_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::vfs
