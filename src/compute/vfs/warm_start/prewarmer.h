// Prewarmer fetches blocks before PostgreSQL requests them. It stops when the cache is three quarters full or starts to
// evict.
//
// - start() fetches the blocks that an earlier cache held, at low priority. It has one request in flight, and backs off
//   while PostgreSQL sends requests of its own.
// - start_small_relations() fetches a few small relations that PostgreSQL is about to read. It sends all requests at
//   once.
//
// Ownership: The objects passed in must outlive it.
// Errors: A block that cannot be fetched is skipped.
// Threads: Calls of the start methods and stop() must be serialized. progress() is thread-safe. stop() waits for
// outstanding responses of the source.

#pragma once

#include <atomic>
#include <future>
#include <thread>

#include "compute/vfs/cache/cache_files.h"
#include "compute/vfs/cache/cache_inspector.h"
#include "compute/vfs/cache/cache_metrics.h"
#include "compute/vfs/warm_start/hot_blocks.h"

namespace helium::vfs {

class Prewarmer {
 public:
  Prewarmer(Arena arena, CacheFiles& files, const CacheInspector& inspector, const BlocksFile& blocks,
            const Evictor& evictor, const DiskSpaceManager& disk_space)
      : arena_(arena),
        files_(files),
        inspector_(inspector),
        blocks_(blocks),
        evictor_(evictor),
        disk_space_(disk_space) {}

  void start(PageSource* source, HotBlocks hot);  // Call it at most once.
  // Fetches the main forks of those relations that are small. Call it at most once.
  void start_small_relations(PageSource* source, std::vector<RelationId> relations);
  void stop() { thread_ = {}, small_relations_thread_ = {}; }
  PrewarmProgress progress() const { return {state_.load(), listed_.load(), done_.load(), fetched_.load()}; }

 private:
  struct PendingFetch {
    std::map<uint32_t, FillTicket> tickets;  // Keyed by block number.
    std::future<PagesByBlock> pages;
  };

  PrewarmState run(PageSource& source, const HotBlocks& hot, const std::stop_token& stop);
  void run_small_relations(PageSource& source, const std::vector<RelationId>& relations);
  bool is_full(uint64_t evicted_before) const;
  // Returns an invalid future, without a request, if the relation has already been looked up in storage.
  std::future<Result<ForkSizes>> request_sizes(PageSource& source, const RelationId& id) const;
  bool make_known(const RelationId& id, std::future<Result<ForkSizes>> sizes);
  PendingFetch request_blocks(PageSource& source, const BlockFile& fork, uint32_t chunk, uint64_t bits,
                              Priority priority);
  // Waits for the pages and stores them. Returns the number of blocks filled.
  uint64_t store_pages(PendingFetch pending, Heat heat);
  void log_progress(const char* message) const;

  const Arena arena_;
  CacheFiles& files_;
  const CacheInspector& inspector_;
  const BlocksFile& blocks_;
  const Evictor& evictor_;
  const DiskSpaceManager& disk_space_;
  std::atomic<PrewarmState> state_ = PrewarmState::kNone;
  std::atomic<uint64_t> listed_ = 0, done_ = 0, fetched_ = 0;
  std::jthread thread_, small_relations_thread_;
};

}  // namespace helium::vfs
