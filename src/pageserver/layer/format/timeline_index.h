// TimelineIndex is the content of <timeline>/index and of its copies in the object store. It is the only mutable file
// of a timeline. It lists exactly the layer files in use, and the LSN up to which they are complete. It is always
// replaced as a whole (Disk::replace_file). A large index has its partitions in immutable edit files (IndexEncoder).
// The full specification, with an annotated hex dump, is in docs/formats/timeline_index.md.
//
//   offset  size  field
//        0     4  magic                kTimelineIndexMagic
//        4     2  format_version       2
//        6     2  flags                1: has an ancestor
//        8     8  file_size
//       16    16  timeline_id
//       32     8  start_lsn
//       40     8  disk_consistent_lsn
//       48    16  ancestor_id          zeros without an ancestor
//       64     8  ancestor_lsn         0 without an ancestor
//       72     8  sequence             1 at creation, incremented at each replacement
//       80     4  metadata_size
//       84     4  layer_count
//       88     …  metadata, the caller's opaque bytes
//        …     …  layers: range (kind u16, filter u16, key_start 18, key_end 18, lsn_start u64, lsn_end u64),
//                 file_size u64, id u64, weight u64
//        …     …  sections: tag u32, size u32, content. A section with an unknown tag is skipped
//                 if the tag has kOptionalSection set. Otherwise the index is too new.
//        …     4  crc32c over everything before it
//
// Integers are little-endian. All functions are pure and safe from any thread.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/pg/block_ownership.h"
#include "pageserver/layer/format/layout.h"
#include "pageserver/layer/compaction/retention.h"

namespace helium::layer {

inline constexpr uint32_t kTimelineIndexMagic = 0x58494C54;  // "TLIX" in file order
inline constexpr uint16_t kTimelineIndexFormatVersion = 2;
inline constexpr size_t kTimelineIndexFixedSize = 88;
inline constexpr uint32_t kOptionalSection = 1u << 31;

// Orders the indexes of a timeline. The index with the highest version is the current one.
struct IndexVersion {
  // The ownership generation of the pageserver that wrote the index. It rises whenever a pageserver attaches the tenant
  // (remote_tenant.h), and is 0 before the first attach.
  uint32_t generation = 0;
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
  // Pairs of an LSN and the time by which the WAL up to that LSN had arrived, in ascending order.
  std::vector<LsnAndTime> samples;
  // Promotion turns a branch into a root timeline that has its own copy of its ancestors' history. After a promotion,
  // this is the LSN at which that copied history starts. Otherwise it is 0.
  Lsn inherited_lsn;
  // The ancestor that the timeline had before its promotion to a root timeline. Set only until the promotion is
  // finished (tenant_store_promote.cc), and otherwise all zeros.
  TimelineId former_ancestor;
  // The value of disk_consistent_lsn when the timeline was archived. The timeline counts as archived only while the two
  // are equal.
  Lsn archived_lsn;
  // For each standby by name, the LSN from which it needs history, and until when. The store only persists these
  // leases. Its caller must keep the GC cutoff at or before each LSN.
  std::map<std::string, LsnAndTime> standby_leases{};
  // The blocks for which the layers are complete. TimelineStore::ownership() may be narrower.
  pg::BlockOwnership ownership{};

  // Returns the LSN at which the timeline's own layers start. After a promotion to a root timeline, that is before
  // start_lsn.
  Lsn first_lsn() const { return inherited_lsn.is_valid() ? inherited_lsn : start_lsn; }
  // Returns the branch point, also after a promotion, or 0 if the timeline never was a branch.
  Lsn branch_point_lsn() const { return ancestor || inherited_lsn.is_valid() ? start_lsn : Lsn(); }
  bool is_archived() const { return archived_lsn.is_valid() && archived_lsn == disk_consistent_lsn; }
  // Returns the LSN up to which data has been compacted into key partitions. Later data is still in level 0 files.
  Lsn compacted_lsn() const {
    return layout.level0.empty() ? disk_consistent_lsn : layout.level0.front().covers.floor_lsn();
  }
  // Returns the next index for a branch that discards its content in order to ingest its WAL again.
  TimelineIndex emptied(Bytes new_metadata) const {
    return {timeline_id,
            start_lsn,
            start_lsn,
            ancestor,
            {version.generation, version.sequence + 1},
            std::move(new_metadata),
            {},
            {},
            leases,
            {},
            {},
            {},
            {},
            standby_leases,
            ownership};
  }
  friend bool operator==(const TimelineIndex&, const TimelineIndex&) = default;
};

// Encodes an index as one file, whatever its size.
Bytes encode_timeline_index(const TimelineIndex& index);

// A file with edits of the partitions, as an index lists it.
struct EditFile {
  static constexpr std::string_view kNamePrefix = "edits.";
  uint64_t id = 0;  // random
  uint64_t size = 0;
  uint32_t crc = 0;

  std::string name() const;
  bool matches(ByteView content) const;
};

// An encoded index and edit files of it.
struct IndexFiles {
  Bytes index;
  std::map<std::string, Bytes> edit_files;  // by name
};

// IndexEncoder encodes successive versions of an index, so that each costs about as much as what has changed.
//
// The first edit file, the base, creates all partitions. Later edits collect in the index itself until they fill
// another file. When the edits are as large as the base, a new base replaces all files. The disk and the object store
// each have their own encoder, and a new encoder refers to no existing file. Not thread safe.
class IndexEncoder {
 public:
  // Returns the index and at most one new edit file, which must be stored first. If that fails, continue with a copy of
  // the encoder from before the call. The index has at most about `inline_bytes_max` of partitions or edits.
  IndexFiles encode(TimelineIndex index, uint64_t inline_bytes_max, const std::function<uint64_t()>& random);
  const std::vector<EditFile>& files() const { return files_; }  // those that the last result lists

 private:
  std::vector<EditFile> files_;
  ByteWriter recent_;
  Partitions encoded_;  // the result of files_ and recent_
};

// Returns the content of each file. A missing file has no bytes.
using ReadEditFiles = std::function<Result<std::vector<Bytes>>(std::span<const EditFile>)>;

// Decodes an index from untrusted bytes. Errors: kTruncated if it is shorter than its header states,
// kUnsupportedVersion, those of `read_files`, and kCorrupt for anything else.
Result<TimelineIndex> decode_timeline_index(ByteView bytes, const ReadEditFiles& read_files = {});

}  // namespace helium::layer
