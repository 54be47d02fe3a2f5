// The metrics and status that the cache reports, as plain values.

#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "compute/vfs/cache/latency_histogram.h"

namespace helium::vfs {

enum class PrewarmState : uint8_t { kNone, kRunning, kDone, kFull };
struct PrewarmProgress {
  PrewarmState state{};
  uint64_t listed = 0;   // Blocks on the prewarm list.
  uint64_t done = 0;     // Listed blocks that have been processed.
  uint64_t fetched = 0;  // Processed blocks that were fetched. The others were present or no longer exist.
};

// kPage is a wait for any response of the pageserver, kDiskSpace for disk space, and kWal for old WAL.
enum class WaitKind : uint8_t { kPage, kDiskSpace, kWal };
inline constexpr std::array<const char*, 3> kWaitKindNames = {"page", "room", "wal"};

// A PostgreSQL process that waits for the agent.
struct ProcessWait {
  uint32_t pid = 0;
  WaitKind kind{};
  std::string description;  // For example "block 5 of base/5/16384".
  std::chrono::steady_clock::time_point since;
  double seconds = 0;
};

// Counters are totals since the start of the compute.
struct CacheMetrics {
  uint64_t requests = 0;  // Mailbox requests that were completed.
  // Iterations of the workers' loops. It increases twice a second unless they all hang.
  uint64_t worker_iterations = 0;
  uint64_t rel_infos = 0;  // Relations looked up in storage.
  uint64_t list_rels = 0;
  uint64_t blocks_awaited = 0;    // Blocks that a process waited for.
  uint64_t blocks_readahead = 0;  // Blocks prefetched because of sequential reads or hints.
  uint64_t blocks_filled = 0;
  // Fetched pages that were dropped because the block was written, truncated or removed meanwhile.
  uint64_t fills_discarded = 0;
  uint64_t fetch_errors = 0;
  uint64_t hits = 0;               // Blocks that PostgreSQL read and that were already cached.
  uint64_t misses = 0;             // Blocks that PostgreSQL read and that were fetched or prefetched for it.
  LatencyHistogram fetches;        // Time that processes waited for blocks, from taking the request to the response.
  std::vector<ProcessWait> waits;  // Current waits, longest first.
  uint64_t arena_bytes_used = 0;
  uint64_t wal_writes = 0;

  uint64_t budget_bytes = 0;
  uint64_t size_bytes = 0;     // Disk space of the blocks file.
  uint64_t present_bytes = 0;  // The part of size_bytes that holds blocks.
  // Bytes that cannot be evicted, indexed like kUnevictableReasons (eviction.h), as of the last eviction sweep.
  std::array<uint64_t, 4> unevictable_bytes{};
  // Bytes of cached blocks whose latest write storage is not yet known to have, as of the last eviction sweep.
  uint64_t unstored_bytes = 0;
  // True if the agent has been unable for too long to confirm that storage has the written blocks.
  bool is_stalled = false;
  // The virtual transaction id of the oldest running transaction, when the agent last sampled them (write_clock.h).
  std::string oldest_virtual_xid;
  uint64_t blocks_evicted = 0;
  // Blocks evicted while a transaction that wrote them may still have been running.
  uint64_t blocks_evicted_unsettled = 0;
  uint64_t blocks_sent = 0;  // Index build pages that were evicted after IndexPageSender sent them to storage.
  uint64_t residue_bytes = 0;
  // How often a process was told to pause (for up to 20 ms) until cache or disk space becomes free.
  uint64_t space_waits = 0;
  uint64_t samples = 0;
  uint64_t horizons = 0;  // How often storage caught up with WAL, so that more written blocks became evictable.
  uint64_t chunks_folded = 0;
  uint64_t stress_compared = 0;
  uint64_t stress_differences = 0;

  uint64_t adopted_bytes = 0;  // Bytes taken over from a saved cache at a warm start.
  PrewarmProgress prewarm;
};

}  // namespace helium::vfs
