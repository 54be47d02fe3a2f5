// TimelineIndex: the content of <timeline>/index, the one mutable pointer of a timeline, and of its objects in the store.
// It names exactly the layer files that count, and the LSN up to which they are complete. It is replaced as a whole
// (Disk::replace_file). Full specification with a worked hex dump: docs/formats/timeline_index.md.
//
//   offset  size  field
//        0     4  magic                kTimelineIndexMagic
//        4     2  format_version       2; 1 is read too
//        6     2  flags                1: has an ancestor
//        8     8  file_size
//       16    16  timeline_id
//       32     8  start_lsn
//       40     8  disk_consistent_lsn
//       48    16  ancestor_id          zeros without one
//       64     8  ancestor_lsn         0 without one
//       72     8  sequence             1 at creation, one more at each replacement
//       80     4  metadata_size
//       84     4  layer_count
//       88     …  metadata, the owner's bytes
//        …     …  layers: range (kind u16, zero u16, key_start 18, key_end 18, lsn_start u64, lsn_end u64), file_size u64,
//                 and from version 2 on id u64, weight u64
//        …     …  from version 2 on sections: tag u32, size u32, content. One whose tag is unknown is skipped if the tag has
//                 kOptionalSection, else the index is too new
//        …     4  crc32c over everything before it
//
// Integers are little-endian. Pure functions; safe from any thread.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "layer/layout.h"
#include "layer/retention.h"

namespace helium::layer {

inline constexpr uint32_t kTimelineIndexMagic = 0x58494C54;  // "TLIX" in file order
inline constexpr uint16_t kTimelineIndexFormatVersion = 2;
inline constexpr size_t kTimelineIndexFixedSize = 88;
inline constexpr uint32_t kOptionalSection = 1u << 31;

// Of two indexes of a timeline the higher one counts.
struct IndexVersion {
  uint32_t generation = 0;  // of the claim under which it was written (remote_tenant.h); 0: none yet
  uint64_t sequence = 0;
  friend auto operator<=>(const IndexVersion&, const IndexVersion&) = default;
};

struct TimelineIndex {
  struct Ancestor {
    TimelineId id;
    Lsn lsn;
    friend bool operator==(const Ancestor&, const Ancestor&) = default;
  };
  TimelineId timeline_id;
  Lsn start_lsn;
  Lsn disk_consistent_lsn;
  std::optional<Ancestor> ancestor;
  IndexVersion version{0, 1};
  Bytes metadata;
  Layout layout;
  Retention retention;
  std::vector<LsnAndTime> leases;
  std::vector<LsnAndTime> samples;  // ascending
  Lsn inherited_lsn;                // of a branch that was promoted: where the history begins that it took along; else 0
  TimelineId former_ancestor;       // … until that promotion is finished (tenant_store_promote.cc); else zeros
  Lsn archived_lsn;                 // it is archived as long as this is its end
  // By the name of the standby. The store only keeps them: its owner holds the cutoff at or before each one.
  std::map<std::string, LsnAndTime> standby_leases{};

  Lsn first_lsn() const { return inherited_lsn.is_valid() ? inherited_lsn : start_lsn; }  // of its own layers
  Lsn birth_lsn() const { return ancestor || inherited_lsn.is_valid() ? start_lsn : Lsn(); }
  bool is_archived() const { return archived_lsn.is_valid() && archived_lsn == disk_consistent_lsn; }
  // The columns have everything up to here, level 0 the rest.
  Lsn compacted_lsn() const { return layout.level0.empty() ? disk_consistent_lsn : layout.level0.front().covers.floor_lsn(); }
  // The next index of a branch whose content is to be taken from WAL once more.
  TimelineIndex emptied(Bytes new_metadata) const {
    return {timeline_id, start_lsn, start_lsn, ancestor, {version.generation, version.sequence + 1}, std::move(new_metadata),
            {},          {},        leases,    {},       {}, {}, {}, standby_leases};
  }
  friend bool operator==(const TimelineIndex&, const TimelineIndex&) = default;
};

Bytes encode_timeline_index(const TimelineIndex& index);

// From untrusted bytes. Errors: kTruncated: fewer bytes than promised; kTooNew; kCorrupt: anything else.
Result<TimelineIndex> decode_timeline_index(ByteView bytes);

}  // namespace helium::layer
