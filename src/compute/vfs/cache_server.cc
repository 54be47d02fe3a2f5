#include "compute/vfs/cache_server.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <fmt/format.h>

#include "common/base/log.h"
#include "common/io/fd.h"
#include "compute/vfs/shared/arena.h"
#include "compute/vfs/cache/cache_files.h"
#include "compute/vfs/eviction/eviction_thread.h"
#include "compute/vfs/warm_start/cache_packing.h"
#include "compute/vfs/cache/cache_stress.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/shared/file_names.h"
#include "compute/vfs/cache/index_page_sender.h"
#include "compute/vfs/warm_start/prewarmer.h"
#include "compute/vfs/cache/request_server.h"

namespace helium::vfs {
namespace {

// The agent's mapping of the arena.
class ArenaMapping {
 public:
  static Result<ArenaMapping> make(uint64_t arena_bytes, uint32_t block_slots, uint32_t wal_segment_bytes) {
    const uint64_t bytes = Arena::mapping_bytes(arena_bytes, block_slots);
    ArenaMapping mapping;
    mapping.bytes_ = bytes;
    mapping.fd_ = Fd(memfd_create("helium-vfs", MFD_CLOEXEC));
    if (!mapping.fd_) return fail_errno("create the cache's shared memory", errno);
    if (ftruncate(mapping.fd_.get(), static_cast<off_t>(bytes)) != 0)
      return fail_errno("resize the cache's shared memory", errno);
    mapping.base_ = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, mapping.fd_.get(), 0);
    if (mapping.base_ == MAP_FAILED) {
      mapping.base_ = nullptr;
      return fail_errno("map the cache's shared memory", errno);
    }
    madvise(mapping.base_, bytes, MADV_DONTDUMP);
    Arena::format(mapping.base_, arena_bytes, block_slots, wal_segment_bytes);
    return mapping;
  }
  ArenaMapping() = default;
  ArenaMapping(ArenaMapping&& other) noexcept
      : fd_(std::move(other.fd_)), base_(std::exchange(other.base_, nullptr)), bytes_(other.bytes_) {}
  ArenaMapping& operator=(ArenaMapping&&) = delete;
  ~ArenaMapping() {
    if (base_ != nullptr) munmap(base_, bytes_);
  }
  int fd() const { return fd_.get(); }
  Arena arena() const { return Arena(base_); }

 private:
  Fd fd_;
  void* base_ = nullptr;
  uint64_t bytes_ = 0;
};

// Returns a directory's absolute path as the kernel reports it. realpath() would fail if a parent directory is not
// accessible to this process.
std::string kernel_path(const std::string& dir) {
  const Fd opened(::open(dir.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!opened) return "";
  char name[PATH_MAX];
  const ssize_t size = ::readlink(fmt::format("/proc/self/fd/{}", opened.get()).c_str(), name, sizeof name);
  return size <= 0 || size == sizeof name ? "" : std::string(name, static_cast<size_t>(size));
}

class CacheServerImpl final : public CacheServer {
 public:
  CacheServerImpl(CacheOptions options, ArenaMapping mapping, Fd cache_dir)
      : options_(std::move(options)), mapping_(std::move(mapping)), cache_dir_(std::move(cache_dir)) {
    publish_identity();
    arena_.header().expect_parent = options_.expect_parent;
  }
  ~CacheServerImpl() override { stop(); }

  std::vector<int> inherited_fds() const override { return {mapping_.fd(), cache_dir_.get(), wal_.wakeup_fd()}; }

  std::vector<std::string> child_environment() const override {
    std::string aliases;
    for (const std::string& alias : options_.pgdata_aliases) aliases += (aliases.empty() ? "" : ":") + alias;
    return {fmt::format("HELIUM_VFS_FD={}", mapping_.fd()), fmt::format("HELIUM_VFS_BELL_FD={}", wal_.wakeup_fd()),
            fmt::format("HELIUM_VFS_CACHE_FD={}", cache_dir_.get()),
            "HELIUM_VFS_PGDATA=" + kernel_path(options_.pgdata_dir), "HELIUM_VFS_PGDATA_ALIASES=" + aliases};
  }

  Status add_slru_segment(pg::SlruSegment segment, uint32_t npages) override {
    if (npages > kSlruSegmentBlocks)
      return fail(ErrorCode::kInvalid, fmt::format("SLRU segment {} has {} pages, which exceeds the segment size",
                                                   pg::to_string(segment), npages));
    HELIUM_TRY(files_.make_dirs());
    return files_.make_file(key_of(segment, 0), npages);
  }

  Status add_tablespace(uint32_t oid, const std::string& location) override {
    const std::string dir = options_.pgdata_dir + "/pg_tblspc";
    if (mkdir(dir.c_str(), 0700) != 0 && errno != EEXIST) return fail_errno("create directory " + dir, errno);
    return files_.make_tablespace(oid, location, fmt::format("{}/pg_tblspc/{}", options_.pgdata_dir, oid));
  }

  Status add_database_dir(const std::string& dir) override {
    const MappedPath path = map_path(dir.c_str());
    if (path.kind != PathKind::kRelDir || path.dbnode == 0) return {};
    return add_database(path.spcnode, path.dbnode);
  }

  void set_auxiliary_key(const Sha256::Digest& key) override {
    std::ranges::copy(key, arena_.header().auxiliary_key);
    arena_.header().auxiliary_ready.store(1);
  }

  Status start(PageSource* source) override {
    HELIUM_TRY(files_.make_dirs());
    HELIUM_TRY(disk_space_.start(options_.budget_bytes));
    HELIUM_TRY(add_database(pg::kGlobalTablespace, 0));
    arena_.header().databases_known.store(1);
    publish_identity();
    source_ = source;
    requests_.start(source);
    eviction_thread_.start(source);
    page_sender_.start(source);
    return {};
  }

  bool is_interception_verified() const override { return arena_.header().interception_verified.load() != 0; }

  WalChannel& wal() override { return wal_; }
  Outbox& outbox() override { return outbox_; }
  void set_wal_handler(const WalRequestHandler* handler) override { requests_.set_wal_handler(handler); }
  const CacheInspector& inspector() const override { return inspector_; }
  Lsn replayed_lsn() const override { return eviction_thread_.replayed_lsn(); }

  // --- Saving the cache for the next run ---

  Status adopt(SavedCacheDir saved) override {
    if (options_.budget_bytes != 0) HELIUM_TRY(saved.truncate_to(options_.budget_bytes / kBlockSize));
    HELIUM_TRY(saved.move_to(cache_dir_.get()));
    HELIUM_TRY(blocks_.adopt(cache_dir_.get(), saved.end(), saved.layout().holes));
    saved_cache_.adopt(std::move(saved));
    adopted_bytes_ = uint64_t{blocks_.size()} * kBlockSize;
    return {};
  }

  Status save(const std::filesystem::path& dir, const CacheSeal& seal, Lsn unlogged_lsn) override {
    if (is_damaged_) return fail(ErrorCode::kIo, "the cache is damaged, because a write to its blocks file failed");
    release_wal_reserve(cache_dir_.get(), options_.wal_reserve_bytes);  // Frees space for the manifest.
    HELIUM_ASSIGN(auto relations, relations_to_save(arena_, inspector_, saved_cache_));
    return write_saved_cache(dir, seal, unlogged_lsn, std::move(relations), blocks_, cache_dir_.get(),
                             options_.max_packing_moves);
  }

  Result<HotBlocks> hot_blocks(const TimelineId& timeline, size_t max_bytes) const override {
    HELIUM_ASSIGN(const auto relations, relations_to_save(arena_, inspector_, saved_cache_));
    return choose_hot_blocks(timeline, relations, max_bytes);
  }
  void prewarm(HotBlocks hot) override { prewarmer_.start(source_, std::move(hot)); }
  void prefetch_small_relations(std::vector<RelationId> relations) override {
    prewarmer_.start_small_relations(source_, std::move(relations));
  }

  // --- Shutdown ---

  void fence() override {
    arena_.header().fence.store(1);
    // Wake all waiting processes, so that they see the fence flag and kill themselves.
    const uint32_t used = arena_.header().slots_used.load();
    for (uint32_t i = 0; i < used; ++i) futex_wake(arena_.slot(i).mail, 1);
    futex_wake(low_half(arena_.header().flushed_seq), INT_MAX);
  }
  bool fenced() const override { return arena_.header().fence.load() != 0; }

  std::vector<pid_t> processes() const override {
    std::vector<pid_t> alive;
    const uint32_t used = arena_.header().slots_used.load();
    for (uint32_t i = 0; i < used; ++i) {
      const ProcessIdentity owner = arena_.slot(i).owner();
      if (const auto pid = static_cast<pid_t>(owner.pid); pid > 1 && !has_exited(owner)) alive.push_back(pid);
    }
    return alive;
  }
  void kill_all() override {
    for (const pid_t pid : processes()) kill(pid, SIGKILL);
  }
  void stop() override {
    page_sender_.stop();
    prewarmer_.stop();
    eviction_thread_.stop();
    requests_.stop();
  }

  void set_share(uint64_t bytes) override { disk_space_.set_share(bytes); }
  uint32_t evict_all() override { return evictor_.evict(UINT32_MAX, Evictor::Mode::kAny); }

  CacheMetrics metrics() const override {
    CacheMetrics metrics;
    requests_.add_metrics(metrics);
    eviction_thread_.add_metrics(metrics);
    stress_.add_metrics(metrics);
    metrics.adopted_bytes = adopted_bytes_;
    metrics.prewarm = prewarmer_.progress();
    metrics.arena_bytes_used = arena_.bytes_used();
    metrics.wal_writes = arena_.header().wal_seq.load();
    return metrics;
  }

 private:
  void publish_identity() {
    const ProcessIdentity agent = own_identity();
    arena_.header().agent_pid = agent.pid;
    arena_.header().agent_start_ticks = agent.start_ticks;
  }

  Status add_database(uint32_t spcnode, uint32_t dbnode) {
    if (!arena_.find_or_add(database_key(spcnode, dbnode)))
      return fail(ErrorCode::kNoSpace, "the cache's shared memory is full");
    return dbnode == 0 ? Status{} : files_.make_database_dir(spcnode, dbnode);
  }

  EvictionThread::Options eviction_options() {
    EvictionThread::Options options{.stall_timeout = options_.stall_timeout, .stress = {}, .on_damaged = [this] {
                                      is_damaged_ = true, fence(), kill_all();
                                    }};
    if (options_.stress) options.stress = [this] { stress_.evict_and_compare_all(*source_); };
    return options;
  }

  const CacheOptions options_;
  const ArenaMapping mapping_;
  const Fd cache_dir_;
  const Arena arena_ = mapping_.arena();
  PageSource* source_ = nullptr;
  uint64_t adopted_bytes_ = 0;
  std::atomic<bool> is_damaged_ = false;
  WalChannel wal_{arena_.header()};
  BlocksFile blocks_{arena_.block_slots()};
  const CacheInspector inspector_{arena_, blocks_};
  Residues residues_;
  SavedCache saved_cache_{arena_.block_slots()};
  Evictor evictor_{arena_, blocks_, residues_, saved_cache_};
  DiskSpaceManager disk_space_{arena_,  cache_dir_.get(), options_.wal_reserve_bytes, options_.disk_reserve_bytes,
                               blocks_, evictor_};
  TemporaryFiles temporary_files_{
      arena_,
      disk_space_,
      options_.temporary_limit_bytes,
      {options_.pgdata_dir + "/base", options_.pgdata_dir + "/pg_replslot", options_.pgdata_dir + "/pg_notify",
       options_.pgdata_dir + "/pg_tblspc", options_.cache_dir + "/tablespaces"}};
  Outbox outbox_{arena_.header(), cache_dir_.get()};
  IndexPageSender page_sender_{arena_, blocks_, evictor_, disk_space_, outbox_, options_.stress != nullptr};
  CacheFiles files_{arena_, cache_dir_.get(), blocks_, residues_, evictor_, disk_space_, saved_cache_};
  Prewarmer prewarmer_{arena_, files_, inspector_, blocks_, evictor_, disk_space_};
  CacheStress stress_{arena_, blocks_, evictor_, options_.stress};
  EvictionThread eviction_thread_{arena_, blocks_, residues_, evictor_, disk_space_, eviction_options()};
  ScanEviction scans_{arena_, evictor_, options_.scans};
  RequestServer requests_{arena_, files_, disk_space_, scans_, temporary_files_, options_.workers};
};

}  // namespace

Result<std::unique_ptr<CacheServer>> CacheServer::create(CacheOptions options) {
  if (options.arena_bytes < (uint64_t{1} << 20))
    return fail(ErrorCode::kInvalid, "the cache's shared memory must be at least 1 MB");
  if (access(options.pgdata_dir.c_str(), X_OK) != 0)
    return fail_errno("access data directory " + options.pgdata_dir, errno);
  Fd cache_dir(open(options.cache_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!cache_dir) return fail_errno("open cache directory " + options.cache_dir, errno);
  // Limit the number of slots in the blocks file to the number of blocks whose states the arena could hold.
  const auto block_slots =
      static_cast<uint32_t>(std::min(options.arena_bytes / kUnitSize * kChunkBlocks, uint64_t{1} << 31));
  HELIUM_ASSIGN(ArenaMapping mapping, ArenaMapping::make(options.arena_bytes, block_slots, options.wal_segment_bytes));
  return std::make_unique<CacheServerImpl>(std::move(options), std::move(mapping), std::move(cache_dir));
}

}  // namespace helium::vfs
