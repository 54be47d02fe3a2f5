// Measures microseconds per record for each record type in the recorded WAL, and the time to rebuild a page from an
// image and 128 heap inserts.
//
// Goal: measure the cost of redo itself, including decoding, which the pageserver pays when it rebuilds a page.
// Method: each record from tests/data/redo is replayed many times on a copy of its old page. The result is the
// minimum CPU time of this thread over several rounds, so other load on the machine has little effect.

#include <ctime>

#include <algorithm>
#include <map>

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/pg/page/page.h"
#include "common/pg/wal/wal_segment.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/oracle/oracle.h"
#include "common/redo/testing/recorded_wal.h"

namespace helium::redo {
namespace {

double cpu_us() {
  timespec now;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return static_cast<double>(now.tv_sec) * 1e6 + static_cast<double>(now.tv_nsec) / 1e3;
}

// Returns the microseconds for one call of `work`, as the minimum over several rounds.
template <typename Work>
double min_us(int times, const Work& work) {
  double minimum = 1e18;
  for (int round = 0; round < 7; ++round) {
    const double start = cpu_us();
    for (int i = 0; i < times; ++i) work();
    minimum = std::min(minimum, (cpu_us() - start) / times);
  }
  return minimum;
}

// A record and the page that it changes. `block` is empty if the record has no blocks.
struct Sample {
  Bytes record;
  std::optional<uint8_t> block;
  PageBytes page;
};
struct RecordTypeSamples {
  uint64_t records = 0;
  std::vector<Sample> samples;  // One sample per block, or per record if the type has no blocks.
};
using Types = std::map<std::string, RecordTypeSamples>;

constexpr size_t kSamples = 64;
constexpr int kVersion = 15;

void collect(const std::string& name, Types& types) {
  const Bytes wal = testing::recorded_wal(name);
  OracleOptions options;
  options.on_redo = [&](const std::string& type, const pg::BlockRef& block, const PageBytes& page, ByteView record) {
    auto& samples = types[type].samples;
    if (samples.size() < kSamples) samples.push_back({Bytes(record.begin(), record.end()), block.id, page});
  };
  Oracle oracle(options);
  CHECK(replay_wal(oracle, wal).has_value());

  const auto info = pg::read_segment_info(wal);
  CHECK(info.has_value());
  const auto start = pg::find_first_record(wal, info->start_lsn);
  CHECK(start.has_value());
  pg::WalStreamDecoder decoder(*start);
  decoder.feed(ByteView(wal).subspan(*start - info->start_lsn));
  while (const auto view = decoder.next()) {
    if (!*view) break;
    const auto record = pg::decode_record((*view)->bytes, kVersion);
    CHECK(record.has_value());
    RecordTypeSamples& type = types[pg::record_type_name(record->rmgr, record->info, kVersion)];
    ++type.records;
    const bool has_page = !type.samples.empty() && type.samples.front().block;
    if (has_page || type.samples.size() >= kSamples) continue;
    type.samples.push_back({Bytes((*view)->bytes.begin(), (*view)->bytes.end()), std::nullopt, {}});
  }
}

// Returns the mean microseconds per sample to decode the record, copy the page and replay the block. For a record
// without blocks, replays all SLRU pages that it writes.
double us_per_sample(const std::vector<Sample>& samples) {
  const double all = min_us(20, [&] {
    for (const Sample& sample : samples) {
      const auto record = pg::decode_record(sample.record, kVersion);
      CHECK(record.has_value());
      PageBytes page = sample.page;
      if (sample.block) {
        const pg::BlockRef& ref = *record->block(*sample.block);
        CHECK(redo_block_in_place(*record, ref, RedoContext{Lsn::max(), kVersion, false, ref.blkno, ref.rel}, page));
        continue;
      }
      CHECK(for_each_slru_effect(*record, kVersion, [&](const SlruEffect& effect) {
        CHECK(redo_slru_page(*record, effect.segment, effect.page_in_segment, RedoContext{Lsn::max(), kVersion}, page));
      }));
    }
  });
  return all / static_cast<double>(samples.size());
}

// Returns the WAL bytes of a heap INSERT of 24 + 16 bytes at `offset`.
Bytes heap_insert(uint16_t offset) {
  ByteWriter wal;
  const Bytes body(16, std::byte{7});
  wal.u32(0);  // total length, patched below
  wal.u32(700);
  wal.u64(0);
  wal.u8(0x00);
  wal.u8(static_cast<uint8_t>(pg::Rmgr::kHeap));
  wal.u16(0);
  wal.u32(0);
  wal.u8(0);     // block 0
  wal.u8(0x20);  // has data; main fork
  wal.u16(static_cast<uint16_t>(6 + body.size()));
  for (const uint32_t v : {1663u, 5u, 16385u, 3u}) wal.u32(v);
  wal.u8(255);  // short main data
  wal.u8(3);
  wal.u16(2);  // infomask2
  wal.u16(0x0802);
  wal.u8(24);
  wal.u8(0);
  wal.raw(body);
  wal.u16(offset);
  wal.u8(0);
  wal.patch_u32(0, static_cast<uint32_t>(wal.size()));
  return wal.take();
}

double rebuild_us() {
  constexpr uint16_t kInserts = 128;
  PageBytes image;
  pg::page_init(image, 0);
  std::vector<Bytes> records;
  for (uint16_t i = 1; i <= kInserts; ++i) records.push_back(heap_insert(i));
  return min_us(200, [&] {
    PageBytes page = image;
    pg::DecodedRecord record;
    for (size_t i = 0; i < records.size(); ++i) {
      CHECK(pg::decode_record(records[i], 15, record));
      const pg::BlockRef& ref = record.blocks.front();
      CHECK(redo_block_in_place(record, ref, RedoContext{Lsn(0x1000 + i), 15, false, 3, ref.rel}, page).has_value());
    }
  });
}

void run() {
  Types types;
  for (const char* wal : {"workload_15", "indexes_15"}) collect(wal, types);
  fmt::print("{:<28}{:>10}{:>8}\n", "record type", "recorded", "us");
  for (const auto& [name, type] : types) {
    const bool has_page = type.samples.front().block.has_value();
    fmt::print("{:<28}{:>10}{:>8.2f}{}\n", name, type.records, us_per_sample(type.samples),
               has_page ? "" : "  (no block)");
  }
  fmt::print("\nrebuilding a page from an image and 128 heap inserts: {:.1f} us\n", rebuild_us());
}

}  // namespace
}  // namespace helium::redo

int main() { helium::redo::run(); }
