// Prewarmer: the thread that fetches what an earlier cache had. Last in line: it has one request on its way, rests while
// PostgreSQL asks for things itself, and ends when the cache is three quarters full or begins to make room.
//
// Ownership: what it is given outlives it. Errors: a block that storage does not give is left out.
// Threads: start and stop from one, progress() from any. stop() waits for the source's answer.

#pragma once

#include <atomic>
#include <thread>

#include "vfs/cache_files.h"
#include "vfs/cache_inspector.h"
#include "vfs/cache_metrics.h"
#include "vfs/hot_blocks.h"

namespace helium::vfs {

class Prewarmer {
 public:
  Prewarmer(Arena arena, CacheFiles& files, const CacheInspector& inspector, const BlocksFile& blocks, const Evictor& evictor,
            const DiskRoom& room)
      : arena_(arena), files_(files), inspector_(inspector), blocks_(blocks), evictor_(evictor), room_(room) {}

  void start(PageSource* source, HotBlocks hot);  // once
  void stop() { thread_ = {}; }
  PrewarmProgress progress() const { return {state_.load(), listed_.load(), done_.load(), fetched_.load()}; }

 private:
  PrewarmState run(const HotBlocks& hot, const std::stop_token& stop);
  bool make_known(const RelationId& id);
  void fetch(const HotFork& fork, uint32_t chunk, uint64_t bits);
  void tell_log(const char* what) const;

  const Arena arena_;
  CacheFiles& files_;
  const CacheInspector& inspector_;
  const BlocksFile& blocks_;
  const Evictor& evictor_;
  const DiskRoom& room_;
  PageSource* source_ = nullptr;
  std::atomic<PrewarmState> state_ = PrewarmState::kNone;
  std::atomic<uint64_t> listed_ = 0, done_ = 0, fetched_ = 0;
  std::jthread thread_;
};

}  // namespace helium::vfs
