// BlockFetcher: brings blocks from storage into the cache, those that a process waits for and those that it will read soon.
//
// A block is asked for once, however many want it. What is fetched ahead is a favour: it is bounded, its errors are nobody's,
// and when it is overdue, who waits for one of its blocks gets a request of their own. Rules: docs/cache.md, "Cold reads".
// Ownership: what it is given outlives it; it must be idle when it ends.
// Errors: become the waiter's errno, and are logged. Threads: any; nothing here waits for storage, and fills run on the source's.

#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <mutex>
#include <span>
#include <unordered_map>
#include <vector>

#include "vfs/cache_files.h"
#include "vfs/mailboxes.h"
#include "vfs/read_streams.h"

namespace helium::vfs {

class BlockFetcher {
 public:
  static constexpr std::chrono::milliseconds kOverdue{100};

  BlockFetcher(Arena arena, CacheFiles& files, const DiskRoom& room, Mailboxes& mail)
      : arena_(arena), files_(files), room_(room), mail_(mail) {}
  void start(PageSource* source) { source_ = source; }
  bool is_idle() const { return owed_.load() == 0; }

  // The waiter hears when the first of the blocks is worth another look.
  void fetch(const Waiter& waiter, const Arena::Named& file, BlockRange read);
  void take_hints(const Arena::Named& file, std::vector<BlockRange> hints);
  // To be called once in kOverdue while it is not idle.
  void release_overdue();

  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Clock = std::chrono::steady_clock;
  using BlockId = uint64_t;
  static BlockId block_id(uint32_t entry, uint32_t blkno) { return uint64_t{entry} << 32 | blkno; }
  static BlockId block_id(const FillTicket& ticket) { return block_id(ticket.file.ref.index, ticket.blkno); }

  struct Flight {  // one request to storage; constant once it has left
    Priority priority{};
    Clock::time_point started = Clock::now();
    std::vector<FillTicket> tickets;
    std::vector<uint32_t> middles;  // of windows

    bool is_overdue() const { return priority == Priority::kAhead && Clock::now() - started >= kOverdue; }
  };
  using Flights = std::vector<std::shared_ptr<Flight>>;
  struct Unread {
    BlockId block;
    uint32_t slot;
    Clock::time_point since;
  };
  using Replies = std::vector<std::pair<Waiter, int>>;

  // Under mutex_.
  bool is_cramped() const;
  uint32_t ahead_max() const;
  uint32_t room_ahead();
  uint32_t window_max();
  ReadStreams& streams_of(const Arena::Named& file);
  bool board(Flights& flights, const Arena::Named& file, uint32_t blkno, Priority priority);  // false: no need, or no cell
  void board_window(Flights& flights, const Arena::Named& file, BlockRange window);
  void settle(const Flight& flight, const Fill& fill, Replies& replies);

  void send(const Flights& flights);
  std::vector<Fill> fills_of(const Flight& flight, std::span<const FetchedPage> pages);
  void land(const Flight& flight, std::span<const FetchedPage> pages);

  const Arena arena_;
  CacheFiles& files_;
  const DiskRoom& room_;
  Mailboxes& mail_;
  PageSource* source_ = nullptr;
  std::atomic<size_t> owed_ = 0;  // blocks that the source has yet to answer

  mutable std::mutex mutex_;                            // guards what follows
  std::unordered_map<BlockId, const Flight*> flights_;  // the latest of each block
  std::unordered_multimap<BlockId, Waiter> waiters_;    // of blocks in flights_
  std::unordered_map<uint32_t, ReadStreams> streams_;   // by entry
  uint32_t ahead_in_flight_ = 0;
  std::vector<Unread> unread_;  // fetched ahead; some may have been read since
  Clock::time_point cramped_until_;
  uint64_t wanted_ = 0, ahead_ = 0, filled_ = 0, void_ = 0, errors_ = 0;
};

}  // namespace helium::vfs
