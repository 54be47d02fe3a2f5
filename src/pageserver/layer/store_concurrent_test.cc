// Goal: readers get complete and correct results while the store is written, frozen and flushed. This also runs under
// TSan.
// Method: one writer adds numbered records to all keys. Readers pick any written LSN and check the key's chain of
// records, whose expected content follows from the LSN alone. A flusher thread checks that disk_consistent_lsn never
// decreases.

#include <gtest/gtest.h>

#include <atomic>
#include <thread>

#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

constexpr uint64_t kKeys = 100;
constexpr uint64_t kBaseEvery = 20;  // every 20th record of a key has will_init
constexpr uint64_t kRecords = 40'000;
constexpr uint64_t kConcurrentStart = 1000;

Key key_of(uint64_t record) { return Key::rel_block(test_rel(static_cast<uint32_t>(record % 7)), record % kKeys); }

// Record number n has LSN kConcurrentStart + n, n >= 1.
Bytes value_of(uint64_t record) {
  ByteWriter out;
  out.u64(record);
  out.zeros(record % 150);
  return out.take();
}

// Record number n is written to a key made of n % 7 and n % 100, so each key gets every 700th record.
constexpr uint64_t kPeriod = 700;

bool is_base(uint64_t record) { return record <= kPeriod || (record / kPeriod) % kBaseEvery == 0; }

void check_chain(const TimelineStore& store, uint64_t newest, uint64_t at) {
  const auto versions = store.reader().get_versions(key_of(newest), Lsn(kConcurrentStart + at));
  ASSERT_TRUE(is_ok(versions));
  uint64_t record = newest;
  for (const Version& version : *versions) {
    ASSERT_EQ(version.lsn, Lsn(kConcurrentStart + record));
    ASSERT_TRUE(version.bytes.to_bytes() == value_of(record));
    const bool base = is_base(record);
    ASSERT_EQ(version.will_init, base);
    if (base) return;
    record -= kPeriod;
  }
  FAIL() << "chain of record " << newest << " ends without its base";
}

TEST(StoreConcurrent, ReadersFollowWholeChainsWhileLayersMove) {
  const TemporaryDir dir;
  CreateOptions options;
  options.timeline_id.bytes[0] = 1;
  options.start_lsn = Lsn(kConcurrentStart);
  options.store.freeze_bytes = 400'000;
  options.store.max_frozen_layers = 2;
  options.store.block_cache = std::make_shared<BlockCache>(1 << 20);
  const std::shared_ptr<TimelineStore> store = *TimelineStore::create(dir.path() / "t", options);

  std::atomic<uint64_t> written{0};
  std::atomic<bool> done{false};
  std::thread writer([&] {
    for (uint64_t record = 1; record <= kRecords; ++record) {
      const Bytes value = value_of(record);
      const Put put{key_of(record), ValueKind::kRecord, is_base(record), value};
      ASSERT_TRUE(is_ok(store->writer().write(Lsn(kConcurrentStart + record), {&put, 1})));
      written.store(record, std::memory_order_release);
      if (!store->writer().should_freeze()) continue;
      ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(kConcurrentStart + record), bytes_of("m"))));
    }
    done = true;
  });
  std::vector<std::thread> readers;
  for (uint64_t seed = 1; seed <= 2; ++seed) {
    readers.emplace_back([&, seed] {
      std::mt19937_64 random(seed);
      while (!done && !::testing::Test::HasFailure()) {
        const uint64_t newest = written.load(std::memory_order_acquire);
        if (newest < kPeriod) continue;
        const uint64_t record = newest - random() % (random() % 2 == 0 ? newest : kPeriod);
        const uint64_t at = std::min(newest, record + random() % kPeriod);
        if (record > 0) check_chain(*store, record, at);
        if (random() % 500 == 0) {
          size_t keys = 0;
          ASSERT_TRUE(is_ok(store->reader().scan_latest(KeyRange::rel_blocks(1663, 5), Lsn(kConcurrentStart + newest),
                                                        [&](const Key&, const Version&) { return ++keys > 0; })));
          ASSERT_EQ(keys, std::min(newest, kPeriod));
        }
      }
    });
  }
  std::thread flusher([&] {
    Lsn last;
    while (!done) {
      ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
      const Lsn now = store->disk_consistent_lsn();
      ASSERT_LE(last, now);
      last = now;
      (void)store->stats();
      (void)store->metadata();
    }
  });
  writer.join();
  for (std::thread& reader : readers) reader.join();
  flusher.join();
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(kConcurrentStart + kRecords), {})));
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  EXPECT_GT(store->stats().delta_layers, 5u);
  for (uint64_t record = kRecords - kPeriod + 1; record <= kRecords; ++record) check_chain(*store, record, kRecords);
}

}  // namespace
}  // namespace helium::layer
