// CompactionJob executes one compaction job. It reads the input layers, writes new layers and applies its change to the
// timeline's key partitions (format/layout.h).
//
// The output takes effect only when the caller writes an index that references it, so a job can be interrupted at any
// point. It needs memory for one block per input, plus what LayerWriter and VersionFilter need. Not thread safe.

#pragma once

#include "pageserver/layer/compaction/compaction_picker.h"
#include "pageserver/layer/files/layer_map.h"
#include "pageserver/layer/files/layer_output.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {

struct MergeInput;

class CompactionJob {
 public:
  struct Context {
    const StoreReader& reader;
    const LayerMap& map;  // the snapshot on which the job was planned
    const std::shared_ptr<const LayerContext>& layer_context;
    const Interpreter& interpreter;
    const CompactionLimits& limits;
    const std::atomic<bool>& canceled;
    pg::BlockOwnership ownership;  // The output has only these blocks.
  };
  CompactionJob(const Context& context, const JobSpec& job);

  // Writes the new layers. The calling thread must have pinned Context::map. Errors: those of reading and writing
  // layers, and kCanceled.
  Status run();
  // Returns the partitions of `current` with the job's output in place of its input. Since the job was planned, other
  // jobs may have added newer deltas to its partitions, or moved their boundaries. It may read the index pages of
  // layers.
  Partitions apply_to(const LayerMap& current) const;
  LayerOutput& output() { return output_; }
  const KeyRange& current_partition() const { return current_partition_; }  // the partition being processed

 private:
  LayerRange bounds() const;
  uint64_t split_weight(uint64_t total_weight) const;
  Status write_level0();
  Status write_merged(const StackPart& part);
  Status write_image(const KeyPartition& partition);
  Status add_to_image(const Key& key, const Version& newest);
  Result<std::vector<MergeInput>> open(std::span<const LayoutEntry> entries);
  Status copy(std::vector<MergeInput>& inputs, const Key& end, Lsn shadowed_from);

  const Context context_;
  const JobSpec& job_;
  const TimelineIndex& index_;
  LayerOutput output_;
  KeyRange current_partition_;
  uint64_t input_count_ = 0;  // number of inputs opened so far
};

}  // namespace helium::layer
