// CompactionPicker chooses the next compaction job of a timeline, by the rules in compaction_rules.h.
//
// It remembers which partitions are due, and examines a partition again only after something that concerns it has
// changed. That only saves time: a new picker finds the same work. It does no I/O. Not thread safe.

#pragma once

#include <optional>
#include <set>
#include <unordered_map>
#include <vector>

#include "pageserver/layer/compaction/compaction_rules.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {

// The adjacent entries [begin, end) of KeyPartition::stack, the list of layers of one key range.
struct StackPart {
  size_t partition = 0;
  size_t begin = 0;
  size_t end = 0;
  friend bool operator==(const StackPart&, const StackPart&) = default;
};

// The description of one compaction job.
struct JobSpec {
  enum class Kind {
    kDrop,    // removes `parts`, which are not visible at any retained LSN
    kLevel0,  // Splits the oldest `level0_files` level 0 files by key, giving one delta in each key partition.
    // Creates an image layer at compacted_lsn() for one key partition. `parts` has one element, which only names that
    // partition (begin == end).
    kImage,
    kMerge,  // merges each part into one entry, dropping versions that are not visible at any retained LSN
  };
  Kind kind = Kind::kDrop;
  std::vector<StackPart> parts;  // The layout entries that the job works on, in ascending order.
  size_t level0_files = 0;
};
const char* to_string(JobSpec::Kind kind);

// The work that the picker must skip, either because it is running or because it has failed recently.
struct ExcludedWork {
  bool level0 = false, drops = false;
  std::map<Key, Key> ranges;  // the starts and ends of key ranges, which do not overlap

  bool overlaps(const KeyRange& keys) const {
    const auto after = ranges.lower_bound(keys.end);
    return after != ranges.begin() && keys.start < std::prev(after)->second;
  }
};

// Everything that the choice of the next job depends on.
struct PickerInput {
  const TimelineIndex& index;
  const CompactionLimits& limits;
  const ExcludedWork& running;
  const ExcludedWork& failed;
  // Returns the blocks that exist at compacted_lsn(), or null if they cannot be determined. It reads from the store, so
  // the picker calls it only when necessary. It must report removed blocks to CompactionPicker::recheck_images().
  std::function<const LiveBlocks*()> live_blocks;
  uint64_t deep_reads = 0;  // counts reads that searched many ancestor timelines (StoreReader::deep_reads())
  Lsn compact_upto_lsn;     // If a caller requested it, level 0 is compacted up to this LSN even if that is not due.
  // If a caller requested it, deltas up to this LSN get a newer image layer even if that is not due.
  Lsn image_upto_lsn;
  pg::BlockOwnership ownership{};  // Files that may have other blocks are rewritten.
};

// The picker of one timeline.
class CompactionPicker {
 public:
  // Returns the most urgent job that is due, or nullopt if there is none. The limits must be the same in all calls.
  std::optional<JobSpec> pick(const PickerInput& input);
  // Makes the picker consider images for these keys again, because some of their blocks no longer exist.
  void recheck_images(const KeyRange& keys);
  uint64_t take_examined_count() { return std::exchange(examined_, 0); }  // partitions examined since the last call

 private:
  using PartitionSet = std::set<Key>;  // the first keys of partitions
  struct FileUse {
    Key first_key;
    int64_t entries = 0, used_weight = 0;
  };

  void update(const PickerInput& input);
  void examine(const KeyPartition& partition);
  void count_use(const LayoutEntry& entry, int sign);
  const KeyPartition& partition_at(const Key& key) const { return layout_.partitions[layout_.partition_of(key)]; }
  bool needs_image(const PickerInput& input, const KeyPartition& partition);

  std::optional<JobSpec> drop(const PickerInput& input);
  std::optional<JobSpec> level0(const PickerInput& input);
  std::optional<JobSpec> image(const PickerInput& input);
  std::optional<JobSpec> merge(const PickerInput& input, const PartitionSet& due,
                               StackSpan (CompactionRules::*rule)(const KeyPartition&) const);
  std::optional<JobSpec> repack(const PickerInput& input);
  std::optional<JobSpec> filter(const PickerInput& input);
  std::optional<JobSpec> rewrite_file(const PickerInput& input, uint64_t identity, FileUse use);

  Layout layout_{{}, {}};  // the partitions of the last call
  CompactionRules rules_;
  Lsn compacted_lsn_;
  uint64_t weight_ = 0, examined_ = 0;
  PartitionSet droppable_, full_, mergeable_, prunable_;
  std::set<std::pair<Lsn, Key>> awaited_cutoffs_;  // partitions to examine when the cutoff reaches an LSN

  std::vector<Key> image_candidates_;  // keys of partitions whose need for an image is not known
  PartitionSet image_due_;
  PartitionSet just_imaged_;  // They become candidates when compacted_lsn() advances.
  bool has_read_live_blocks_ = false, wants_own_images_ = false;

  std::unordered_map<uint64_t, FileUse> file_uses_;     // by LayerDesc::identity()
  std::set<std::pair<double, uint64_t>> sparse_files_;  // those that are less than half used, by the used fraction
  int64_t used_weight_ = 0, wasted_weight_ = 0;         // The latter is the unused part of sparse_files_.

  std::map<uint64_t, FileUse> unfiltered_files_;  // by LayerDesc::identity(), without level 0
  bool was_filter_job_ = false;                   // whether the last job came from filter()
};

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part);

}  // namespace helium::layer
