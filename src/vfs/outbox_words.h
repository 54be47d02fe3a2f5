// What the agent's Outbox and PostgreSQL's WAL writer share: words in the arena, and a file in the cache folder.
// The agent writes file, `task` and `bytes`, then raises `asked`; the WAL writer writes `lsn`, then sets `done` to it.

#pragma once

#include <atomic>
#include <cstdint>

namespace helium::vfs {

inline constexpr const char* kOutboxFileName = "outbox";  // main data of logical messages, each behind its length as u32

enum class OutboxTask : uint32_t { kDeliver = 1, kCopyPosition = 2, kWriteStatistics = 3 };

struct OutboxWords {
  std::atomic<uint32_t> asked;
  std::atomic<uint32_t> done;  // a futex
  std::atomic<OutboxTask> task;
  std::atomic<uint64_t> bytes;  // of the file that count
  std::atomic<uint64_t> lsn;    // committed; 0: the task has failed
};

}  // namespace helium::vfs
