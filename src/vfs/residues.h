// Residues: those of the blocks that left before they were settled (pg/page_residue.h). A block's cell names its residue by a
// number; equal ones are there once, so a COPY of any size needs one. A residue goes when its last block is settled.
//
// Bounded by `bytes_max`. Threads: any.

#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <unordered_map>

#include "pg/page_residue.h"
#include "vfs/write_clock.h"

namespace helium::vfs {

class Residues {
 public:
  explicit Residues(uint64_t bytes_max = uint64_t{64} << 20) : bytes_max_(bytes_max) {}

  // Its number, 0 for an empty one. Nothing: no room. Numbers do not come again.
  std::optional<uint32_t> add(pg::PageResidue residue, uint32_t stamp);
  // Nothing: nobody needs it any more.
  std::optional<pg::PageResidue> find(uint32_t number) const;
  void drop_settled(const Horizon& horizon);
  uint64_t bytes() const;

 private:
  struct Use {
    uint32_t number;
    uint32_t last_stamp;
  };
  const uint64_t bytes_max_;
  mutable std::mutex mutex_;  // guards what follows
  std::map<pg::PageResidue, Use> uses_;
  std::unordered_map<uint32_t, const pg::PageResidue*> by_number_;
  uint32_t last_number_ = 0;
  uint64_t bytes_ = 0;
};

}  // namespace helium::vfs
