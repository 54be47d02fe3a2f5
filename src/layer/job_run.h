// JobRun: carries one job out: reads layers, writes new ones, and says what the columns are with them.
//
// Nothing counts before the caller has written an index with the result, so it may be interrupted anywhere.
// Memory: a block for each input, and what LayerWriter and VersionSieve need. Not thread safe.

#pragma once

#include "layer/job_plan.h"
#include "layer/layer_map.h"
#include "layer/layer_output.h"
#include "layer/store.h"

namespace helium::layer {

class JobRun {
 public:
  struct Context {
    const TimelineStore& store;
    const LayerMap& map;  // that the job was planned on
    const std::shared_ptr<const LayerHome>& home;
    const Interpreter& interpreter;
    const JobLimits& limits;
    const LiveBlocks* live_blocks;  // for an image
    const std::atomic<bool>& canceled;
  };
  JobRun(const Context& context, const Job& job);

  // Errors: those of reading and writing layers; kCanceled.
  Result<std::vector<Column>> run();
  LayerOutput& output() { return output_; }
  const Key& column_at_work() const { return column_at_work_; }  // its first key

 private:
  LayerRange bounds() const;
  uint64_t split_weight(uint64_t whole) const;
  Status write_level0();
  Status write_merged(const StackPart& part);
  Status write_image(const Column& column);
  Status add_to_image(const Key& key, const Version& newest);
  Status copy(std::span<const LayoutEntry> inputs, const KeyRange& keys, Lsn hidden_from);
  void split(Layout& layout, const Key& key) const;

  const Context context_;
  const Job& job_;
  const TimelineIndex& index_;
  LayerOutput output_;
  Key column_at_work_;
  uint64_t inputs_ = 0;  // so far
};

}  // namespace helium::layer
