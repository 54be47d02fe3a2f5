// Compares the compute's data, page by page, with what storage would give a new compute.
//
// It first runs a CHECKPOINT, so that the cache files contain PostgreSQL's state. It then compares the following with
// the pageserver, at the LSN that WAL has reached by then:
// - every block that is present in the cache
// - the size of every fork of every permanent relation, except free space maps, which storage does not keep in sync
// - SLRU pages and segment sizes
// If anything differs, the comparison is repeated a few times after another checkpoint, because a running system
// changes pages in the meantime.
//
// Errors: kUnavailable if PostgreSQL or the pageserver cannot be reached.
// Threads: any. It is slow, because it fetches every cached page.

#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <string>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/result.h"
#include "compute/agent/compute_run.h"

namespace helium::agent {

struct VerifyReport {
  struct Difference {
    std::string what;  // Where the difference is, such as "1663/5/16384 block 7" or "pg_xact/0000 page 3".
    std::string kind;  // What differs, such as "page", "all_visible", "nsn", "slru", "size" or "slru_size", or "error".
    std::string detail;
  };
  Lsn lsn;
  uint64_t rounds = 0;
  uint64_t relations = 0;  // Permanent relations in all databases that accept connections.
  uint64_t fork_sizes_compared = 0;
  uint64_t blocks_compared = 0;
  std::array<uint64_t, pg::kForkCount> blocks_by_fork{};
  uint64_t slru_pages_compared = 0;
  uint64_t slru_segments_compared = 0;
  // The number of empty pages that were never WAL-logged, and that exist only locally at the end of a fork.
  uint64_t unlogged_tail_blocks = 0;
  // The number of visibility map and BRIN revmap pages that differ because CREATE DATABASE logged them without content.
  uint64_t copied_maps = 0;
  // The number of locally written blocks that were not compared, because no pg_class lists their relation.
  uint64_t blocks_unclassified = 0;
  // The number of unlogged relations. They are not compared, because they exist only locally.
  uint64_t unlogged_relations = 0;
  std::vector<Difference> differences;
};

// Progress of the current round. Other threads may read it.
struct VerifyProgress {
  std::atomic<uint64_t> round{0};
  std::atomic<uint64_t> blocks_done{0};
  std::atomic<uint64_t> blocks_all{0};
};

// Compares the compute's pages with the pageserver's. `compute_run` must be a primary whose PostgreSQL accepts
// connections.
Result<VerifyReport> verify_pages(ComputeRun& compute_run, const EndpointSpec& spec, VerifyProgress& progress);
std::string to_json(const VerifyReport& report);

}  // namespace helium::agent
