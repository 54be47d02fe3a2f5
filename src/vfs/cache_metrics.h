// What the cache says of itself. A plain value.

#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "vfs/latency_histogram.h"

namespace helium::vfs {

enum class PrewarmState : uint8_t { kNone, kRunning, kDone, kFull };
struct PrewarmProgress {
  PrewarmState state{};
  uint64_t listed = 0;   // blocks
  uint64_t done = 0;     // of those
  uint64_t fetched = 0;  // of those; the others were here, or are gone
};

enum class WaitKind : uint8_t { kPage, kRoom, kWal };  // a page, or another answer of the pageserver; old WAL
inline constexpr std::array<const char*, 3> kWaitKindNames = {"page", "room", "wal"};

// A PostgreSQL process that waits for the agent.
struct ProcessWait {
  uint32_t pid = 0;
  WaitKind kind{};
  std::string what;  // "block 5 of base/5/16384"
  std::chrono::steady_clock::time_point since;
  double seconds = 0;
};

// Counters since the start.
struct CacheMetrics {
  uint64_t requests = 0;           // mailbox requests answered
  uint64_t worker_turns = 0;       // iterations of the workers' loops; it rises twice a second unless they all hang
  uint64_t rel_infos = 0;          // relations asked for
  uint64_t list_rels = 0;
  uint64_t blocks_wanted = 0;      // blocks a process waited for
  uint64_t blocks_readahead = 0;   // blocks fetched because somebody reads sequentially, or hinted
  uint64_t blocks_filled = 0;
  uint64_t fills_void = 0;         // late fills dropped: the block was written, truncated or removed meanwhile
  uint64_t fetch_errors = 0;
  uint64_t hits = 0;               // blocks that PostgreSQL read, and that were here
  uint64_t misses = 0;             // and those that were fetched for it, also ahead
  LatencyHistogram fetches;        // waits of processes for blocks, from taking the request to answering it
  std::vector<ProcessWait> waits;  // now; the longest first
  uint64_t arena_bytes_used = 0;
  uint64_t wal_writes = 0;

  uint64_t budget_bytes = 0;
  uint64_t size_bytes = 0;                  // on the disk
  uint64_t present_bytes = 0;               // of that, blocks
  std::array<uint64_t, 4> staying_bytes{};  // by kReasonsToStay (eviction.h), at the hand's last turn; as is the next
  uint64_t unstored_bytes = 0;              // written, and storage is not known to have them yet
  bool is_stalled = false;                  // and that takes too long
  std::string oldest_virtual_xid;           // that ran at the last sample
  uint64_t blocks_evicted = 0;
  uint64_t blocks_evicted_unsettled = 0;    // of those
  uint64_t blocks_carried = 0;              // of those: by a page message
  uint64_t residue_bytes = 0;
  uint64_t room_waits = 0;                  // pauses, of up to 20 ms each
  uint64_t samples = 0;
  uint64_t horizons = 0;                    // how often storage had caught up with one
  uint64_t chunks_folded = 0;
  uint64_t stress_compared = 0;
  uint64_t stress_differences = 0;

  uint64_t adopted_bytes = 0;  // at a warm start
  PrewarmProgress prewarm;
};

}  // namespace helium::vfs
