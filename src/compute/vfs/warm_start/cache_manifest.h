// The manifest of a cache that was saved at a clean stop. It records which blocks are in which slots. The format is
// described in docs/formats/cache_manifest.md.
//
//   head     magic, version, seal, unloggedLSN, counts, holes, checksum
//   index    28 bytes for each relation, ascending: its id, the position of its body, checksum
//   bodies   sizes of an unlogged relation's forks, runs of blocks, checksum
// Each part is verified only when it is read, so the cost of opening does not depend on the number of relations.
//
// Units: Blocks and slots.
// Errors: kCorrupt, kUnsupportedVersion. The functions do no I/O.

#pragma once

#include <compare>
#include <map>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

// Identifies the state of the timeline for which a saved cache is valid. `token` is a random number that the compute
// also wrote at the end of its WAL, just before `lsn`. The LSN alone is not enough, because storage that has lost its
// newest WAL may reach the same LSN again with different changes.
struct CacheSeal {
  TimelineId timeline;
  Lsn lsn;
  uint64_t token = 0;
  friend bool operator==(const CacheSeal&, const CacheSeal&) = default;
};

struct RelationId {
  uint32_t dbnode = 0, spcnode = 0, relnode = 0;
  pg::RelTag fork(pg::Fork which) const { return {spcnode, dbnode, relnode, which}; }
  friend auto operator<=>(const RelationId&, const RelationId&) = default;
};

// Consecutive blocks that are stored in consecutive slots.
struct SavedRun {
  pg::Fork fork{};
  bool is_hot = false;
  uint32_t blkno = 0;  // First block, within the fork.
  uint32_t count = 0;
  uint32_t slot = 0;
  friend bool operator==(const SavedRun&, const SavedRun&) = default;
};

struct SavedRelation {
  RelationId id;
  ForkSizes unlogged_sizes{};  // Set only for unlogged relations. Storage has the sizes of the others.
  std::vector<SavedRun> runs{};

  bool is_unlogged() const { return unlogged_sizes[0].has_value(); }
  uint32_t slots() const;
  friend bool operator==(const SavedRelation&, const SavedRelation&) = default;
};

// The layout of the blocks file. Each slot before `end` belongs to exactly one run or one hole.
struct SlotLayout {
  uint32_t end = 0;
  std::map<uint32_t, uint32_t> holes{};  // Maps the first slot of each hole to its length.
};

// Encodes a manifest. `relations` must be sorted by id.
Bytes encode_cache_manifest(const CacheSeal& seal, Lsn unlogged_lsn, const SlotLayout& layout,
                            const std::vector<SavedRelation>& relations);

// A view of an encoded manifest. The bytes must outlive it.
class CacheManifest {
 public:
  struct Head {
    CacheSeal seal;
    Lsn unlogged_lsn;  // pg_control's counter, from which unlogged GiST pages take their LSNs.
    uint32_t relations = 0;
    uint32_t unlogged_slots = 0;
    uint32_t unlogged_end = 0;  // All slots of unlogged relations lie before this slot.
    SlotLayout layout;
  };

  static Result<CacheManifest> parse(ByteView bytes);
  const Head& head() const { return head_; }
  // Returns the index of the relation, or nothing if it was not saved.
  Result<std::optional<uint32_t>> find(const RelationId& id) const;
  Result<SavedRelation> relation(uint32_t index) const;

 private:
  struct IndexEntry {
    RelationId id;
    ByteView body;
  };
  Result<IndexEntry> index_entry(uint32_t index) const;

  Head head_;
  ByteView index_, bodies_;
};

}  // namespace helium::vfs
