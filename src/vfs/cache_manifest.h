// The manifest of a cache that a clean stop has kept: which blocks lie in which slots. docs/formats/cache_manifest.md.
//
//   head     magic, version, seal, unloggedLSN, counts, holes, checksum
//   index    28 bytes for each relation, ascending: its id, where its body is, checksum
//   bodies   sizes of an unlogged relation's forks, runs of blocks, checksum
// Each part is checked when it is read, so opening costs the same for any number of relations.
//
// Units: blocks and slots. Errors: kCorrupt, kTooNew. Pure.

#pragma once

#include <compare>
#include <map>
#include <optional>
#include <vector>

#include "base/ids.h"
#include "vfs/page_source.h"

namespace helium::vfs {

// One state of one timeline. The token is random, and in the last WAL before `lsn`: storage that was rebuilt without its
// newest WAL may come to the same position by another history.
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

// Neighbours in neighbouring slots.
struct KeptRun {
  pg::Fork fork{};
  bool is_hot = false;
  uint32_t blkno = 0;  // in the fork
  uint32_t count = 0;
  uint32_t slot = 0;
  friend bool operator==(const KeptRun&, const KeptRun&) = default;
};

struct KeptRelation {
  RelationId id;
  ForkSizes unlogged_sizes{};  // of other relations, storage says what there is
  std::vector<KeptRun> runs{};

  bool is_unlogged() const { return unlogged_sizes[0].has_value(); }
  uint32_t slots() const;
  friend bool operator==(const KeptRelation&, const KeptRelation&) = default;
};

// The file of blocks: each slot before `end` is in one run or in one hole.
struct SlotLayout {
  uint32_t end = 0;
  std::map<uint32_t, uint32_t> holes{};  // first slot, how many
};

// `relations` ascend.
Bytes encode_cache_manifest(const CacheSeal& seal, Lsn unlogged_lsn, const SlotLayout& layout,
                            const std::vector<KeptRelation>& relations);

// A view: the bytes outlive it.
class CacheManifest {
 public:
  struct Head {
    CacheSeal seal;
    Lsn unlogged_lsn;  // pg_control's counter, which unlogged GiST pages take their LSNs from
    uint32_t relations = 0;
    uint32_t unlogged_slots = 0;
    uint32_t unlogged_end = 0;  // all of them lie before this one
    SlotLayout layout;
  };

  static Result<CacheManifest> parse(ByteView bytes);
  const Head& head() const { return head_; }
  Result<std::optional<uint32_t>> find(const RelationId& id) const;
  Result<KeptRelation> relation(uint32_t index) const;

 private:
  struct Place {
    RelationId id;
    ByteView body;
  };
  Result<Place> place(uint32_t index) const;

  Head head_;
  ByteView index_, bodies_;
};

}  // namespace helium::vfs
