// Prewarmer: fetches blocks before PostgreSQL asks for them, until the cache is three quarters full or begins to make room.
//
//   start()        what an earlier cache had. Last in line: it has one request on its way, and rests while PostgreSQL asks itself
//   start_whole()  a few small relations that PostgreSQL is about to read: all requests at once
//
// Ownership: what it is given outlives it. Errors: a block that storage does not give is left out.
// Threads: starts and stop one after the other, progress() from any. stop() waits for the source's answer.

#pragma once

#include <atomic>
#include <future>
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
  void start_whole(PageSource* source, std::vector<RelationId> relations);  // once; main forks, as far as they are small
  void stop() { thread_ = {}, whole_thread_ = {}; }
  PrewarmProgress progress() const { return {state_.load(), listed_.load(), done_.load(), fetched_.load()}; }

 private:
  struct Asked {
    std::map<uint32_t, FillTicket> tickets;  // by block
    std::future<PagesByBlock> pages;
  };

  PrewarmState run(PageSource& source, const HotBlocks& hot, const std::stop_token& stop);
  void run_whole(PageSource& source, const std::vector<RelationId>& relations);
  bool is_full(uint64_t evicted_before) const;
  // Nothing is asked about one that is known.
  std::future<Result<ForkSizes>> ask_sizes(PageSource& source, const RelationId& id) const;
  bool make_known(const RelationId& id, std::future<Result<ForkSizes>> sizes);
  Asked ask(PageSource& source, const BlockFile& what, uint32_t chunk, uint64_t bits, Priority priority);
  uint64_t land(Asked asked, Heat heat);  // how many blocks were filled
  void tell_log(const char* what) const;

  const Arena arena_;
  CacheFiles& files_;
  const CacheInspector& inspector_;
  const BlocksFile& blocks_;
  const Evictor& evictor_;
  const DiskRoom& room_;
  std::atomic<PrewarmState> state_ = PrewarmState::kNone;
  std::atomic<uint64_t> listed_ = 0, done_ = 0, fetched_ = 0;
  std::jthread thread_, whole_thread_;
};

}  // namespace helium::vfs
