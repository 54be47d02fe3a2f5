// Runs the engine at sizes that fit on no test machine, and counts what that costs. scale_runs_test.cc checks the
// counts, and bench/scale_engine.py prints them. Any error aborts the process.

#pragma once

#include "pageserver/layer/store.h"

namespace helium::layer::model {

enum class Writes {
  kUniform,
  kSkewed,  // 90 % of the writes go to 10 % of the blocks
  kAppending,
};

struct ScaledWorkload {
  uint64_t gigabytes = 0;
  uint32_t partitions = 0;    // Each stands for several real ones.
  bool is_saturated = false;  // If true, level 0 is refilled at once, as under a writer that is faster than compaction.
  Writes writes = Writes::kUniform;
  double rounds = 2.5;  // the volume of the writes divided by the size of the database
};

struct CompactionCost {
  double amplification = 0;  // bytes of layers written for each byte ingested, before compression
  double pause_gb = 0;       // the most that is rewritten between two level 0 jobs
  size_t deltas = 0;         // the most that a partition has above its image
};

// Runs a real TimelineStore, with garbage collection. All sizes are scaled down, and the ratio of the database to a
// level 0 job is real. A pause is at least one partition, so it means little here.
CompactionCost run_scaled_store(const ScaledWorkload& workload);
// Applies the real picker's jobs to weights, without files, which allows thousands of partitions. The writes are
// uniform.
CompactionCost run_picker(const ScaledWorkload& workload);

// A table whose pages are all zeros.
struct ZeroTable final : Interpreter {
  static Key block(uint64_t number);
  uint64_t blocks = 0;

  bool is_ready() const override { return true; }
  Result<Bytes> page(const Key&, Lsn) const override { return Bytes(kPageBytes); }
  Result<LiveBlocks> live_blocks(const KeyRange&, Lsn) const override;
  Result<std::vector<RetainedPoint>> copy_source_points(const RetainedPoint&) const override { return {}; }
};

struct ChangeCost {
  double cpu_ms = 0;                            // the mean, including the upload and the search for the next job
  uint64_t disk_bytes = 0, uploaded_bytes = 0;  // the most that one change wrote of the index
  uint64_t examined_partitions = 0;             // the most for one change
};
struct IndexCost {
  uint64_t layers = 0, whole_index_bytes = 0;
  ChangeCost flush, lease, job, cutoff;
};

// Builds the index of a database with history, whose layers have no data, and changes it. Then it attaches the tenant
// on an empty disk, and checks that the index is the same.
IndexCost run_index_changes(uint64_t gigabytes);

}  // namespace helium::layer::model
