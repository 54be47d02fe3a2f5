// CacheServer: the agent's half of the file layer. It owns the shared arena, answers the requests of the
// PostgreSQL processes that run with libhelium_vfs.so, and fills blocks of the cache files from a PageSource.
//
// Layout of a compute: `pgdata_dir` holds everything but blocks, `cache_dir` (a sibling, same file system not
//   needed) the blocks: "base/5/16384_vm.1" of the data directory is an empty file there, its bytes are in `cache_dir`/blocks.
//   Both folders exist and cache_dir is empty when create() is called; paths may be relative to the cwd.
//   The maker of pgdata makes base/N for every database; the cache makes its own folders by itself.
// Ownership: destroy it after PostgreSQL has ended; the arena and the cache files are worthless afterwards, but for keep().
// Errors: a failed fetch is logged once, the process that waits gets EIO.
// Threads: every method may be called from any thread. start() runs its own.
// Format: docs/formats/compute_shared_memory.md, states and rules: docs/file_layer.md.
//
// Life: create → (chown, setuid) → add_slru_segment… → start → spawn postgres with child_environment() and the
//   inherited fds → wal().wait and publish_flushed in a loop → PostgreSQL ends → stop.

#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/lsn.h"
#include "base/result.h"
#include "base/sha256.h"
#include "pg/rel.h"
#include "vfs/cache_inspector.h"
#include "vfs/cache_metrics.h"
#include "vfs/hot_blocks.h"
#include "vfs/kept_cache.h"
#include "vfs/outbox.h"
#include "vfs/page_source.h"
#include "vfs/wal_request.h"
#include "vfs/wal_reserve.h"
#include "vfs/wal_words.h"

namespace helium::vfs {

// How the two differ; empty: in nothing that matters. Nothing: storage's is a later version.
using ComparePages =
    std::function<std::optional<std::string>(const BlockFile& file, uint32_t blkno, ByteView local, ByteView stored)>;

struct CacheOptions {
  std::string pgdata_dir = "pgdata";
  std::string cache_dir = "cache";
  // Other spellings of the data directory that PostgreSQL may be given (its -D), without a colon; the real path and
  // /proc/{self,PID}/fd/N are understood anyway.
  std::vector<std::string> pgdata_aliases;
  uint64_t arena_bytes = uint64_t{8} << 30;     // address space; memory is used as blocks are touched
  uint32_t wal_segment_bytes = 16u << 20;
  uint64_t wal_reserve_bytes = kWalReserveBytes;  // room on disk that is kept for WAL
  uint64_t budget_bytes = 0;                    // of blocks on the disk; 0: a quarter of what is free
  uint64_t temporary_limit_bytes = 0;           // of all temporary files together; 0: the default (temporary_files.h)
  uint64_t disk_reserve_bytes = 0;              // the cache and temporary files leave this much of the disk free
  std::chrono::milliseconds patience{10'000};   // so long writers wait for storage to have what fills the cache; then it grows
  uint32_t packing_moves_max = 32768;           // so many blocks keep() may move into gaps
  ComparePages stress;                          // if set: cache_stress.h
  int workers = 4;                              // threads that answer requests
  bool expect_parent = true;  // PostgreSQL processes die with the thread that spawned them (PR_SET_PDEATHSIG)
};

class CacheServer {
 public:
  // Makes the arena and opens both folders. Errors: kIo, kNotFound, kNoSpace.
  static Result<std::unique_ptr<CacheServer>> create(CacheOptions options);
  virtual ~CacheServer() = default;

  // The fds that a spawned postgres must inherit (clear FD_CLOEXEC in the child): the arena and the cache
  // folder. They keep their numbers; child_environment() names them ("HELIUM_VFS_FD=7", …). LD_PRELOAD is the
  // caller's: the library is libhelium_vfs.so beside the programs.
  virtual std::vector<int> inherited_fds() const = 0;
  int arena_fd() const { return inherited_fds().front(); }
  virtual std::vector<std::string> child_environment() const = 0;

  // An SLRU segment that storage has, `npages` of 8 KiB (its size: files may be short). Only before postgres runs;
  // a segment not added does not exist until PostgreSQL creates it.
  virtual Status add_slru_segment(pg::SlruSegment segment, uint32_t npages) = 0;

  // A tablespace that storage has: its folder in the cache, and pgdata_dir/pg_tblspc/OID, which leads there. `location`
  // is what PostgreSQL says it is; nothing is there. Only before postgres runs. Errors: kIo, kNoSpace.
  virtual Status add_tablespace(uint32_t oid, const std::string& location) = 0;
  // A folder of pgdata that storage names, "base/5" or "pg_tblspc/16400/PG_15_202209061/5": files of blocks that
  // PostgreSQL creates there have a place. Others are ignored. Only before postgres runs: of
  // databases that were not added storage has nothing, PostgreSQL makes them here.
  virtual Status add_folder(const std::string& folder) = 0;

  // What auxiliary files of this timeline are signed with (pg/auxiliary_file.h); without it they stay local. Only before
  // postgres runs.
  virtual void set_auxiliary_key(const Sha256::Digest& key) = 0;

  // Starts answering. Call it after setuid (or make cache_dir writable for the process).
  virtual Status start(PageSource* source) = 0;

  // True once a postgres has mapped the arena and seen that its own calls are intercepted. A postgres that
  // runs for long without that (static binary, wrong library) must not be let in.
  virtual bool interception_proven() const = 0;

  virtual WalWords& wal() = 0;
  virtual Outbox& outbox() = 0;
  // Without one, pg_wal is read as it is. It outlives stop().
  virtual void set_wal_handler(const WalRequestHandler* handler) = 0;
  virtual const CacheInspector& inspector() const = 0;
  // Of a server in recovery: where replay was at the last sample, which is taken each second. Invalid before the first.
  virtual Lsn replayed_lsn() const = 0;

  // --- from one life to the next: docs/warm_start.md ---
  // Before start(); the caller has checked the seal. After an error the cache is empty, and works.
  virtual Status adopt(KeptFolder kept) = 0;
  // After a clean shutdown of PostgreSQL and stop(). `folder` is on the cache's file system.
  virtual Status keep(const std::filesystem::path& folder, const CacheSeal& seal, Lsn unlogged_lsn) = 0;
  virtual Result<HotBlocks> hot_blocks(const TimelineId& timeline, size_t most_bytes) const = 0;
  // Each of these once, behind start() and not beside stop(); in the background, as vfs/prewarmer.h says.
  virtual void prewarm(HotBlocks hot) = 0;
  virtual void fetch_whole(std::vector<RelationId> relations) = 0;

  // --- the end ---
  virtual void fence() = 0;      // every PostgreSQL process kills itself at its next call into the file layer
  virtual bool fenced() const = 0;
  virtual void kill_all() = 0;   // SIGKILL to every registered process
  virtual std::vector<pid_t> processes() const = 0;  // alive ones
  // Ends the threads, and returns when the source has answered every call it was given.
  // Processes that still wait for a block then end by death only.
  virtual void stop() = 0;

  // Drops every block that may leave now, and says how many.
  virtual uint32_t evict_all() = 0;
  virtual CacheMetrics metrics() const = 0;
};

}  // namespace helium::vfs
