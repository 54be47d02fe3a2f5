// ShardComparison ingests the same WAL into an unsharded timeline and into the shards of a copy, and compares them.
//
// Each page must be the same bytes on its owner, or fail with the same error, and all other shards must refuse it. A
// difference is a kCorrupt error. Flushes and jobs run on the calling thread. Not thread safe.

#pragma once

#include <ctime>

#include "common/redo/redo.h"
#include "common/redo/side_effects.h"
#include "pageserver/format.h"
#include "pageserver/tenant/timeline.h"

namespace helium::pageserver {

class ShardComparison {
 public:
  struct Member {
    std::shared_ptr<Timeline> timeline;
    double cpu_seconds = 0;  // of ingest_wal(), including flushes and jobs
  };
  Member whole;
  std::vector<Member> shards;
  uint64_t equal_pages = 0, unreadable_pages = 0;

  ShardComparison(std::filesystem::path dir, uint32_t stripe_blocks, uint64_t checkpoint_distance_bytes)
      : dir_(std::move(dir)), striping_{1, stripe_blocks} {
    options_.checkpoint_distance_bytes = checkpoint_distance_bytes;
    store_options_.scheduler = nullptr;
  }

  // Starts with one shard, from copies of the root timeline in the directory `root`.
  Status start(const std::filesystem::path& root) {
    HELIUM_ASSIGN(whole, open_copy(root, dir_ / "whole", {}));
    HELIUM_ASSIGN(shards.emplace_back(), open_copy(root, dir_ / "0", {}));
    return {};
  }

  // Adds shards that copy the existing ones, and then narrows those. All keep their foreign keys until jobs run.
  Status split(uint32_t count) {
    const uint32_t former = std::exchange(striping_.count, count);
    for (uint32_t number = former; number < count; ++number) {
      HELIUM_TRY(shards[number % former].timeline->checkpoint());
      HELIUM_ASSIGN(shards.emplace_back(), open_copy(dir_ / std::to_string(number % former),
                                                     dir_ / std::to_string(number), {number, striping_}));
    }
    for (const Member& shard : shards) HELIUM_TRY(shard.timeline->store()->narrow(striping_));
    return {};
  }

  Lsn lsn() const { return whole.timeline->last_record_lsn(); }

  Status ingest(const pg::WalRecordView& record) {
    return for_each_member([&](Member& member) { return member.timeline->ingest(record); });
  }

  // Ingests `wal`, which begins at `wal_start`, from lsn() up to the first record end at or after `upto`. It compares
  // the pages that each record changes, at the end of that record.
  Status ingest_wal(ByteView wal, Lsn wal_start, Lsn upto) {
    while (lsn() < upto)
      HELIUM_TRY(
          ingest_step(wal.subspan(lsn() - wal_start), std::min(upto, lsn() + options_.checkpoint_distance_bytes / 16)));
    return {};
  }

  // Flushes everything and runs all due jobs. After that, no shard may have a foreign key at lsn().
  Status compact() {
    return for_each_member([&](Member& member) -> Status {
      layer::TimelineStore& store = *member.timeline->store();
      HELIUM_TRY(member.timeline->checkpoint());
      HELIUM_TRY(run_jobs(store));
      if (store.stats().unfiltered_bytes > 0) return fail(ErrorCode::kCorrupt, "a layer was not filtered");
      Status owned;
      HELIUM_TRY(store.reader().scan_latest(layer::KeyRange::all(), lsn(), [&](const layer::Key& key, const auto&) {
        return (owned = layer::check_owned(store.ownership(), key)).has_value();
      }));
      return owned;
    });
  }

  // Compares the sizes on each shard, and all pages.
  Status compare_all(Lsn at) {
    HELIUM_ASSIGN(const auto forks, whole.timeline->reader().list_all_rels(at));
    for (const Member& shard : shards) {
      HELIUM_ASSIGN(const auto own, shard.timeline->reader().list_all_rels(at));
      const auto is_same = [](const auto& x, const auto& y) {
        return x.rel == y.rel && x.size.nblocks == y.size.nblocks;
      };
      if (!std::ranges::equal(forks, own, is_same))
        return fail(ErrorCode::kCorrupt, fmt::format("a shard has other sizes at {}", at));
    }
    for (const PageReader::RelFork& fork : forks)
      for (uint32_t blkno = 0; blkno < fork.size.nblocks; ++blkno)
        HELIUM_TRY(compare_page(layer::Key::rel_block(fork.rel, blkno), at));
    HELIUM_ASSIGN(const auto segments, whole.timeline->reader().list_slru(at));
    for (const PageReader::SlruSegmentSize& each : segments)
      for (uint32_t page = 0; page < each.npages; ++page)
        HELIUM_TRY(compare_page(layer::Key::slru_block(each.segment, page), at));
    return {};
  }

 private:
  Status for_each_member(const std::function<Status(Member&)>& work) {
    for (Member& shard : shards) HELIUM_TRY(work(shard));
    return work(whole);
  }

  Result<Member> open_copy(const std::filesystem::path& from, const std::filesystem::path& to,
                           const pg::BlockOwnership& ownership) const {
    std::filesystem::copy(from, to, std::filesystem::copy_options::recursive);
    HELIUM_ASSIGN(layer::TimelineIndex index, layer::read_index(*real_disk(), to));
    index.ownership = ownership;
    HELIUM_TRY(real_disk()->replace_file(to / "index", layer::encode_timeline_index(index)));
    HELIUM_ASSIGN(const auto store, layer::TimelineStore::open(to, nullptr, store_options_));
    HELIUM_ASSIGN(const auto timeline, Timeline::attach({{}, index.timeline_id}, store, nullptr, options_));
    HELIUM_TRY(timeline->start_ingest());
    return Member{timeline};
  }

  static Status run_jobs(layer::TimelineStore& store) {
    HELIUM_TRY(store.writer().flush_and_wait());
    for (bool more = true; more;) {
      HELIUM_ASSIGN(more, store.compactor().run_job({}));
    }
    return {};
  }

  Status ingest_step(ByteView wal, Lsn upto) {
    const Lsn from = lsn();
    const int version = whole.timeline->pg_version();
    std::vector<std::pair<layer::Key, Lsn>> changed;
    pg::WalStreamDecoder records(from);
    for (records.feed(wal); records.record_end_lsn() < upto;) {
      HELIUM_ASSIGN(const auto view, records.next());
      if (!view) return fail(ErrorCode::kTruncated, fmt::format("the WAL ends before {}", upto));
      HELIUM_ASSIGN(const pg::DecodedRecord record, pg::decode_record(view->bytes, version));
      const auto add = [&](const auto& page) {
        if (page.rel.forknum != pg::Fork::kFsm)
          changed.emplace_back(layer::Key::rel_block(page.rel, page.blkno), view->end_lsn);
      };
      for (const pg::BlockRef& ref : record.blocks)
        if (!redo::redo_has_no_effect(record, ref)) add(ref);
      redo::for_each_vm_effect(record, version, add);
    }
    HELIUM_TRY(for_each_member([&](Member& member) -> Status {
      const std::clock_t begin = std::clock();
      pg::WalStreamDecoder decoder(from, version, pg::LongRecords::kShortened);
      decoder.feed(wal.first(records.record_end_lsn() - from));
      HELIUM_TRY(member.timeline->ingest_all(decoder));
      if (member.timeline->store()->stats().frozen_layers > 0) HELIUM_TRY(run_jobs(*member.timeline->store()));
      member.cpu_seconds += static_cast<double>(std::clock() - begin) / CLOCKS_PER_SEC;
      return {};
    }));
    for (const auto& [key, at] : changed) HELIUM_TRY(compare_page(key, at));
    return {};
  }

  Status compare_page(const layer::Key& key, Lsn at) {
    const bool is_slru = key.kind() == layer::KeyKind::kSlruBlock;
    const auto read = [&](const Member& member) {
      const PageReader& reader = member.timeline->reader();
      return is_slru ? reader.get_slru_page(key.slru_segment(), key.blkno(), at)
                     : reader.get_rel_page(key.rel(), key.blkno(), at);
    };
    const Result<layer::SharedBytes> expected = read(whole), refusal = fail(ErrorCode::kUnavailable, "");
    const uint32_t owner = is_slru ? 0 : striping_.owner_of(key.rel(), key.blkno());
    const bool exists = expected || expected.error().code != ErrorCode::kNotFound;
    for (uint32_t number = 0; number < shards.size(); ++number) {
      if (!exists && number != owner) continue;
      const Result<layer::SharedBytes> page = read(shards[number]), &wanted = number == owner ? expected : refusal;
      if (wanted ? page && as_text(page->view()) == as_text(wanted->view())
                 : !page && page.error().code == wanted.error().code)
        continue;
      return fail(ErrorCode::kCorrupt, fmt::format("{} of shard {} at {}: shard {} gives {}", key, owner, at, number,
                                                   page ? "a wrong page" : page.error().message));
    }
    (expected ? equal_pages : unreadable_pages) += exists;
    return {};
  }

  const std::filesystem::path dir_;
  pg::Striping striping_;
  TimelineOptions options_;
  layer::StoreOptions store_options_ = layer::StoreOptions::defaults();
};

}  // namespace helium::pageserver
