// CompactionJob executes one compaction job. It reads the input layers, writes new layers and returns the timeline's
// new key partitions (format/layout.h).
//
// The output takes effect only when the caller writes an index that references it, so a job can be interrupted at any
// point. It needs memory for one block per input, plus what LayerWriter and VersionFilter need. Not thread safe.

#pragma once

#include "pageserver/layer/compaction/compaction_picker.h"
#include "pageserver/layer/files/layer_map.h"
#include "pageserver/layer/files/layer_output.h"
#include "pageserver/layer/store_reader.h"

namespace helium::layer {

class CompactionJob {
 public:
  struct Context {
    const StoreReader& reader;
    const LayerMap& map;  // the snapshot on which the job was planned
    const std::shared_ptr<const LayerContext>& layer_context;
    const Interpreter& interpreter;
    const CompactionLimits& limits;
    const LiveBlocks* live_blocks;  // needed for image jobs only
    const std::atomic<bool>& canceled;
  };
  CompactionJob(const Context& context, const JobSpec& job);

  // Runs the job. Errors: those of reading and writing layers, and kCanceled.
  Result<std::vector<KeyPartition>> run();
  LayerOutput& output() { return output_; }
  const Key& current_partition() const { return current_partition_; }  // the first key of the partition being processed

 private:
  LayerRange bounds() const;
  uint64_t split_weight(uint64_t total_weight) const;
  Status write_level0();
  Status write_merged(const StackPart& part);
  Status write_image(const KeyPartition& partition);
  Status add_to_image(const Key& key, const Version& newest);
  Status copy(std::span<const LayoutEntry> inputs, const KeyRange& keys, Lsn shadowed_from);
  void split(Layout& layout, const Key& key) const;

  const Context context_;
  const JobSpec& job_;
  const TimelineIndex& index_;
  LayerOutput output_;
  Key current_partition_;
  uint64_t input_count_ = 0;  // number of inputs opened so far
};

}  // namespace helium::layer
