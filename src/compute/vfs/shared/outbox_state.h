// The state that the agent's Outbox shares with PostgreSQL's WAL writer: words in the arena, and a file in the cache
// directory. The agent writes the file, `task` and `bytes`, and then increments `requested`. The WAL writer writes
// `lsn`, and then sets `done` to the value of `requested`.

#pragma once

#include <atomic>
#include <cstdint>

namespace helium::vfs {

// This file holds the main data of logical messages, each preceded by its length as u32.
inline constexpr const char* kOutboxFileName = "outbox";

enum class OutboxTask : uint32_t { kDeliver = 1, kCopyPosition = 2, kWriteStatistics = 3 };

struct OutboxState {
  std::atomic<uint32_t> requested;
  std::atomic<uint32_t> done;  // The value of `requested` for the last finished task. The agent waits on it as a futex.
  std::atomic<OutboxTask> task;
  std::atomic<uint64_t> bytes;  // Number of valid bytes in the file.
  // The LSN up to which the task flushed WAL, or 0 if the task failed.
  std::atomic<uint64_t> lsn;
};

}  // namespace helium::vfs
