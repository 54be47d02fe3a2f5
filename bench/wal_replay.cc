// wal_replay applies all WAL of a crashed cluster with Helium's redo in one thread, and reports the time taken.
//
//   wal_replay --base DATADIR --wal DIR [--final DATADIR]
//
// It does the same work as PostgreSQL's crash recovery, so that bench/redo_recovery can compare the two. It starts at
// the checkpoint in the control file of `base` and checks the CRC of every record. It reads a page from `base` when a
// record needs the old version, and keeps every page that it touches in memory. It stops at the end of valid WAL, where
// every page has its final version. It also tracks relations, their forks, visibility maps, SLRU pages, truncations,
// drops and the next transaction id. It writes nothing, and in the benchmark PostgreSQL also keeps all pages in its
// buffers.
//
// `final` is the result of PostgreSQL's recovery of the same WAL. Its pages must have the same LSN and page pointers as
// ours. The output is one line of JSON. The exit code is 1 if a record was rejected or a page differs.

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <chrono>
#include <fstream>
#include <iterator>
#include <nlohmann/json.hpp>
#include <unordered_map>

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/pg/files/control_file.h"
#include "common/pg/files/data_dir.h"
#include "common/pg/page/page.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/oracle/oracle.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"
#include "common/redo/xact_record.h"
#include "common/base/text/program_options.h"

namespace helium::redo {
namespace {

using pg::Fork;
using pg::RelTag;

// -- pages

// Allocates zeroed pages and never frees them.
class PageArena {
 public:
  std::byte* page() {
    if (left_ == 0) {
      void* chunk = ::mmap(nullptr, kChunk, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
      CHECK(chunk != MAP_FAILED);
      (void)::madvise(chunk, kChunk, MADV_HUGEPAGE);  // Best effort: the kernel may not allow it.
      next_ = static_cast<std::byte*>(chunk);
      left_ = kChunk / pg::kBlockSize;
    }
    --left_;
    return std::exchange(next_, next_ + pg::kBlockSize);
  }

 private:
  static constexpr size_t kChunk = 64 << 20;
  std::byte* next_ = nullptr;
  size_t left_ = 0;
};

// The pages of one relation fork, by block number. A page that has not been touched yet is null.
struct Relation {
  std::vector<std::byte*> pages;
  uint32_t base_limit = UINT32_MAX;  // Blocks from this number on are no longer read from the base directory.
  std::vector<Fd> segments;          // Segment files in the base directory, opened on first read.
};

struct RelTagHash {
  size_t operator()(const RelTag& rel) const {
    const uint64_t mixed =
        (uint64_t{rel.relnode} << 32 | rel.dbnode) ^ (uint64_t{rel.spcnode} << 2) ^ static_cast<uint64_t>(rel.forknum);
    return static_cast<size_t>(mixed * 0x9E3779B97F4A7C15u >> 16);
  }
};

class Pages {
 public:
  explicit Pages(std::filesystem::path base) : base_(std::move(base)) {}

  MutableByteView get(const RelTag& rel, uint32_t blkno, bool will_init) {
    CHECK(blkno < kMaxBlocks);
    Relation& relation = relations_[rel];
    if (blkno >= relation.pages.size()) relation.pages.resize(std::max<size_t>(blkno + 1, relation.pages.size() * 2));
    std::byte*& page = relation.pages[blkno];
    if (page == nullptr) {
      page = arena_.page();
      if (!will_init && blkno < relation.base_limit) read_base(relation, rel, blkno, page);
    }
    return {page, pg::kBlockSize};
  }
  std::byte* slru_page(const SlruEffect& effect) {
    auto [page, inserted] = slru_.try_emplace({effect.segment, effect.page_in_segment});
    if (inserted) {
      page->second = arena_.page();
      if (!effect.will_init) {
        if (const auto old = DataDirectory(base_).read_slru_page(effect.segment, effect.page_in_segment)) {
          std::memcpy(page->second, old->data(), old->size());
        }
      }
    }
    return page->second;
  }
  void create(const RelTag& rel) { relations_[rel].base_limit = 0; }
  void truncate(RelTag rel, Fork fork, uint32_t from_block) {
    rel.forknum = fork;
    Relation& relation = relations_[rel];
    if (relation.pages.size() > from_block) relation.pages.resize(from_block);
    relation.base_limit = std::min(relation.base_limit, from_block);
  }

  template <typename Visit>
  void for_each(const Visit& visit) const {
    for (const auto& [rel, relation] : relations_) {
      for (size_t i = 0; i < relation.pages.size(); ++i) {
        if (relation.pages[i] != nullptr)
          visit(rel, static_cast<uint32_t>(i), ByteView(relation.pages[i], pg::kBlockSize));
      }
    }
  }

 private:
  static constexpr uint32_t kMaxBlocks = 1u << 24;  // 128 GB, more than any benchmark uses.

  void read_base(Relation& relation, const RelTag& rel, uint32_t blkno, std::byte* page) const {
    const uint32_t segno = blkno / pg::kRelSegBlocks;
    if (relation.segments.size() <= segno) relation.segments.resize(segno + 1);
    Fd& file = relation.segments[segno];
    if (!file) {
      file = Fd(::open(DataDirectory(base_).relation_path(rel, segno).c_str(), O_RDONLY | O_CLOEXEC));
      if (!file) return;  // A missing page reads as zeros.
    }
    const ssize_t got = ::pread(file.get(), page, pg::kBlockSize,
                                static_cast<off_t>(blkno % pg::kRelSegBlocks) * static_cast<off_t>(pg::kBlockSize));
    CHECK(got == 0 || got == static_cast<ssize_t>(pg::kBlockSize));
  }

  const std::filesystem::path base_;
  PageArena arena_;
  std::unordered_map<RelTag, Relation, RelTagHash> relations_;
  std::map<std::pair<pg::SlruSegment, uint32_t>, std::byte*> slru_;
};

// -- replay

class Replay {
 public:
  Replay(const std::filesystem::path& base, const pg::ControlFile& control, int pg_version)
      : pg_version_(pg_version),
        pages_(base),
        hints_(control.data_checksums() || control.wal_log_hints()),
        commit_ts_(control.track_commit_timestamp()),
        decoder_(control.checkpoint().redo) {}

  Lsn next_lsn() const { return decoder_.fed_lsn(); }
  // Replays `wal`, which must start at next_lsn(). Returns false at the end of valid WAL.
  Result<bool> add(ByteView wal) {
    decoder_.feed(wal);
    while (true) {
      const auto record = decoder_.next();
      if (!record) return false;
      if (!*record) return true;
      HELIUM_TRY(replay(**record));
      ++records;
    }
  }
  const Pages& pages() const { return pages_; }
  Lsn end_lsn() const { return decoder_.record_end_lsn(); }

  uint64_t records = 0;
  uint64_t next_xid = 3;

 private:
  Status replay(const pg::WalRecordView& view) {
    HELIUM_TRY(pg::decode_record(view.bytes, pg_version_, record_));
    const pg::DecodedRecord& record = record_;
    for_each_assigned_xid(record, pg_version_, [this](uint32_t xid) { next_xid = advance_next_xid(next_xid, xid); });
    HELIUM_TRY(apply_file_changes(record));
    for (const pg::BlockRef& ref : record.blocks) {
      if (redo_has_no_effect(record, ref)) continue;
      const MutableByteView page = pages_.get(ref.rel, ref.blkno, redo_initializes_page(record, ref));
      HELIUM_TRY(redo_block_in_place(record, ref, {view.end_lsn, pg_version_, hints_, ref.blkno, ref.rel}, page));
    }
    Status status;
    for_each_vm_effect(record, pg_version_, [&](const VmPage& vm) {
      const MutableByteView page = pages_.get(vm.rel, vm.blkno, false);
      if (status) status = redo_vm_side_effect(record, {view.end_lsn, pg_version_, hints_, vm.blkno, vm.rel}, page);
    });
    HELIUM_TRY(std::move(status));
    HELIUM_TRY(for_each_slru_effect(record, pg_version_, [&](const SlruEffect& effect) {
      if (!status || (effect.segment.kind == pg::SlruKind::kCommitTs && !commit_ts_)) return;
      status = redo_slru_page(record, effect.segment, effect.page_in_segment,
                              {view.end_lsn, pg_version_, hints_, 0, {}}, {pages_.slru_page(effect), pg::kBlockSize});
    }));
    return status;
  }

  Status apply_file_changes(const pg::DecodedRecord& record) {
    switch (static_cast<pg::Rmgr>(record.rmgr)) {
      case pg::Rmgr::kSmgr:
        if (const auto created = parse_smgr_create(record)) {
          pages_.create(*created);
        } else if (const auto truncation = parse_smgr_truncate(record)) {
          pages_.truncate(truncation->rel, Fork::kMain, truncation->nblocks);
          if (truncation->vm) pages_.truncate(truncation->rel, Fork::kVm, vm_truncation(truncation->nblocks).nblocks);
        }
        return {};
      case pg::Rmgr::kXact:
        if (!is_xact_end(record)) return {};
        if (const auto xact = parse_xact_end(record, pg_version_)) {
          for (const RelTag& rel : xact->dropped_rels) {
            for (int fork = 0; fork < pg::kForkCount; ++fork) pages_.truncate(rel, static_cast<Fork>(fork), 0);
          }
        }
        return {};
      case pg::Rmgr::kDbase:
      case pg::Rmgr::kTblspc:
        return fail(ErrorCode::kInvalid,
                    "this benchmark cannot replay WAL that creates or drops a database or tablespace",
                    "Remove those statements from the workload.");
      default: return {};
    }
  }

  const int pg_version_;
  Pages pages_;
  const bool hints_, commit_ts_;
  pg::WalStreamDecoder decoder_;
  pg::DecodedRecord record_;
};

// -- output --

double seconds_of(const timeval& time) {
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
}

// Replays all WAL in the directory from replay.next_lsn() on, reading it in small pieces as PostgreSQL does.
Status replay_dir(Replay& replay, const std::filesystem::path& dir) {
  Bytes piece(128 * 1024);
  while (true) {
    const uint64_t segno = pg::wal_segment_number(replay.next_lsn());
    const std::filesystem::path path = dir / pg::wal_segment_name(1, segno);
    if (!std::filesystem::exists(path)) return {};
    HELIUM_ASSIGN(const Fd file, open_file(path, O_RDONLY));
    while (pg::wal_segment_number(replay.next_lsn()) == segno) {
      const uint64_t offset = pg::wal_segment_offset(replay.next_lsn());
      const MutableByteView part = MutableByteView(piece).first(piece.size() - offset % piece.size());
      HELIUM_TRY(pread_exact(file, part, offset));
      HELIUM_ASSIGN(const bool more, replay.add(part));
      if (!more) return {};
    }
  }
}

struct Comparison {
  uint64_t pages = 0, different = 0;
  std::string first;
};
// Compares the LSN, pd_lower, pd_upper and pd_special of each page. redo_oracle verifies the rest of a page.
Comparison compare(const Pages& pages, const std::filesystem::path& final_directory) {
  const DataDirectory postgres_dir(final_directory);
  Comparison comparison;
  pages.for_each([&](const RelTag& rel, uint32_t blkno, ByteView redo_page) {
    if (rel.forknum == Fork::kFsm || pg::page_is_new(redo_page)) return;
    const auto page = postgres_dir.read_block(rel, blkno);
    ++comparison.pages;
    if (page && pg::page_lsn(*page) == pg::page_lsn(redo_page) &&
        std::memcmp(page->data() + 12, redo_page.data() + 12, 6) == 0)
      return;
    if (comparison.different++ > 0) return;
    comparison.first =
        fmt::format("{} blk {}: our LSN {}, PostgreSQL's {}", pg::to_string(rel), blkno,
                    to_string(pg::page_lsn(redo_page)), page ? to_string(pg::page_lsn(*page)) : "(no page)");
  });
  return comparison;
}

Result<bool> run(const std::filesystem::path& base, const std::filesystem::path& wal,
                 const std::string& final_directory) {
  HELIUM_ASSIGN(const Bytes control_file, read_file(base / "global" / "pg_control"));
  HELIUM_ASSIGN(const std::string version_file, read_text_file(base / "PG_VERSION"));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(version_file));
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(control_file, pg_version));
  const Lsn start = control.checkpoint().redo;
  rusage before{}, after{};
  getrusage(RUSAGE_SELF, &before);
  const auto begin = std::chrono::steady_clock::now();
  Replay replay(base, control, pg_version);
  HELIUM_TRY(replay_dir(replay, wal));
  if (replay.records == 0)
    return fail(ErrorCode::kNotFound,
                fmt::format("found no WAL record in {} at the base's redo LSN {}", wal.string(), to_string(start)));
  const double elapsed = std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
  getrusage(RUSAGE_SELF, &after);
  uint64_t pages = 0;
  replay.pages().for_each([&](const RelTag&, uint32_t, ByteView) { ++pages; });
  nlohmann::json out{{"start", to_string(start)},
                     {"end", to_string(replay.end_lsn())},
                     {"bytes", replay.end_lsn() - start},
                     {"records", replay.records},
                     {"pages", pages},
                     {"next_xid", replay.next_xid},
                     {"elapsed_s", elapsed},
                     {"user_s", seconds_of(after.ru_utime) - seconds_of(before.ru_utime)},
                     {"system_s", seconds_of(after.ru_stime) - seconds_of(before.ru_stime)}};
  bool same = true;
  if (!final_directory.empty()) {
    const Comparison comparison = compare(replay.pages(), final_directory);
    same = comparison.different == 0 && comparison.pages > 0;
    out["compared_pages"] = comparison.pages;
    out["different_pages"] = comparison.different;
    out["first_difference"] = comparison.first;
  }
  fmt::print("{}\n", out.dump());
  return same;
}

}  // namespace
}  // namespace helium::redo

int main(int argc, char** argv) {
  std::string base, wal, final_directory;
  helium::ProgramOptions app{
      "Replays the WAL of a crashed PostgreSQL cluster in memory, in one thread, and prints the time."};
  app.add_option("--base", base, "Copy of the data directory. Replay starts at its latest checkpoint.").required();
  app.add_option("--wal", wal, "The pg_wal directory to replay.").required();
  app.add_option("--final", final_directory,
                 "Data directory to compare with, after PostgreSQL's recovery and a clean shutdown.");
  app.parse_or_exit(argc, argv);
  const auto same = helium::redo::run(base, wal, final_directory);
  if (!same) {
    fmt::print(stderr, "wal_replay: {}\n", same.error().full_text());
    return 1;
  }
  return *same ? 0 : 1;
}
