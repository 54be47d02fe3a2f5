// Goal: the current formats of layer files and timeline indexes do not change by accident.
// Method: tests/compat/layer_v2 is a timeline directory (an import, all kinds of values, values shared within a block
// and across blocks, metadata) after compaction, a lease and a cutoff. The test copies it, opens it and compares it
// with the same history in memory. Set HELIUM_WRITE_GOLDEN=DIR to write the golden files again.

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/base/testing/source_dir.h"
#include "pageserver/layer/files/layer_file.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {
namespace {

constexpr Lsn kStart{0x16B5A50};

struct GoldenPut {
  Key key;
  ValueKind kind;
  bool will_init;
  Bytes bytes;
};

Bytes pattern(size_t size, uint32_t seed) {
  Bytes bytes(size);
  for (size_t i = 0; i < size; ++i) {
    seed = seed * 1664525 + 1013904223;
    bytes[i] = static_cast<std::byte>(i % 5 == 0 ? seed >> 24 : 0);
  }
  return bytes;
}

std::vector<std::pair<Key, Bytes>> golden_images() {
  std::vector<std::pair<Key, Bytes>> images = {{Key::checkpoint(), pattern(88, 1)},
                                               {Key::control_file(), pattern(296, 2)},
                                               {Key::db_dir(1663, 5), {}},
                                               {Key::relmap(1664, 0), pattern(512, 3)}};
  for (uint32_t i = 0; i < 3; ++i) images.emplace_back(Key::rel_block(test_rel(1259), i), pattern(8192, 10 + i));
  return images;
}

// Returns the puts of one LSN. Adjacent puts with equal bytes belong to the same WAL record.
std::vector<GoldenPut> golden_puts(uint64_t i) {
  const auto seed = static_cast<uint32_t>(100 + i);
  const Key block = Key::rel_block(test_rel(1259), i % 5);
  switch (i % 7) {
    case 0: return {{Key::wal_position(), ValueKind::kData, true, pattern(32, seed)}};
    case 1: return {{block, ValueKind::kImage, true, pattern(8192, seed)}};
    case 2: return {{Key::rel_size(test_rel(16384 + i % 3)), ValueKind::kTombstone, true, {}}};
    case 3: return {{block, ValueKind::kZeroPage, true, {}}};
    case 4: return {{Key::rel_size(test_rel(16384 + i % 3)), ValueKind::kData, true, pattern(4, seed)}};
    default: {  // one record for three keys: two close together and one far away
      const Bytes bytes = pattern(200 + 40 * i, seed);
      return {{block, ValueKind::kRecord, false, bytes},
              {Key::rel_block(test_rel(1259), (i + 1) % 5), ValueKind::kRecord, i % 2 == 0, bytes},
              {Key::slru_block({pg::SlruKind::kClog, 0}, 0), ValueKind::kRecord, false, bytes}};
    }
  }
}

constexpr uint64_t kGoldenWrites = 60, kGoldenCutoff = 20, kGoldenLease = 10;
Lsn golden_lsn(uint64_t i) { return kStart + 100 * i; }

void write_golden(const std::filesystem::path& dir) {
  CreateOptions options;
  options.timeline_id.bytes.fill(0xDE);
  options.start_lsn = kStart;
  auto store = *TimelineStore::create(dir, options);
  auto import = *store->writer().begin_import();
  for (const auto& [key, bytes] : golden_images()) {
    ASSERT_TRUE(is_ok(import->add(key, bytes.size() == 8192 ? ValueKind::kImage : ValueKind::kData, bytes)));
  }
  ASSERT_TRUE(is_ok(import->finish(bytes_of("imported"))));
  for (uint64_t i = 1; i <= kGoldenWrites; ++i) {
    const std::vector<GoldenPut> golden = golden_puts(i);
    std::vector<Put> puts;
    for (const GoldenPut& put : golden) {
      puts.push_back({put.key, put.kind, put.will_init, put.bytes == golden[0].bytes ? golden[0].bytes : put.bytes});
    }
    ASSERT_TRUE(is_ok(store->writer().write(golden_lsn(i), puts)));
    if (i % (kGoldenWrites / 2) == 0) {
      ASSERT_TRUE(is_ok(store->writer().freeze(golden_lsn(i), bytes_of("after " + std::to_string(i)))));
    }
  }
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
}

// Compacts the timeline in `dir` with an interpreter whose redo always fails. The image layers therefore contain the
// WAL records, each under its own LSN, instead of reconstructed pages.
void compact_golden(const std::filesystem::path& dir) {
  const TestInterpreter interpreter([](const Key&, Lsn) { return fail(ErrorCode::kRedo, "refused"); });
  const auto store = *TimelineStore::open(dir, nullptr);
  store->set_interpreter(&interpreter);
  ASSERT_TRUE(is_ok(store->history().lease({golden_lsn(kGoldenLease), 1'800'000'000})));
  ASSERT_TRUE(is_ok(store->history().advance_gc_cutoff(golden_lsn(kGoldenCutoff), 0)));
  for (Result<bool> more = true; *more;)
    ASSERT_TRUE(is_ok(more = store->compactor().run_job({Lsn::max(), Lsn::max()})));
}

void check_golden(const std::filesystem::path& dir, bool is_compacted) {
  Model model(nullptr, kStart);
  for (const auto& [key, bytes] : golden_images()) {
    model.put(kStart, key, {bytes.size() == 8192 ? ValueKind::kImage : ValueKind::kData, true, bytes});
  }
  for (uint64_t i = 1; i <= kGoldenWrites; ++i) {
    for (const GoldenPut& put : golden_puts(i)) model.put(golden_lsn(i), put.key, {put.kind, put.will_init, put.bytes});
  }
  auto opened = TimelineStore::open(dir, [](const TimelineId&) -> Result<std::shared_ptr<TimelineStore>> {
    return fail(ErrorCode::kNotFound, "no ancestor expected");
  });
  ASSERT_TRUE(is_ok(opened));
  const TimelineStore& store = **opened;
  EXPECT_EQ(store.start_lsn(), kStart);
  EXPECT_EQ(store.disk_consistent_lsn(), golden_lsn(kGoldenWrites));
  EXPECT_EQ(store.metadata(), bytes_of("after 60"));
  EXPECT_EQ(store.stats().level0_layers, is_compacted ? 0u : 2u);
  EXPECT_EQ(store.stats().image_layers > 1, is_compacted);
  EXPECT_EQ(store.index()->leases.size(), is_compacted ? 1u : 0u);
  for (const Key& key : model.keys()) {
    for (uint64_t i = 0; i <= kGoldenWrites; ++i) {
      const auto chain = model.chain(key, golden_lsn(i));
      if (is_compacted && i < kGoldenCutoff && i != kGoldenLease && key != Key::control_file()) {
        EXPECT_EQ(store.reader().get_versions(key, golden_lsn(i)).error().code, ErrorCode::kLsnTooOld);
      } else if (is_compacted && i == kGoldenWrites && chain[0].second.kind == ValueKind::kTombstone) {
        EXPECT_TRUE(store.reader().get_versions(key, golden_lsn(i))->empty());  // an image layer omits tombstones
      } else {
        expect_same(store, model, key, golden_lsn(i));
      }
    }
  }
  expect_same_scan(store, model, KeyRange::all(), Lsn::max());
  const TimelineIndex index = *decode_timeline_index(*real_disk()->read_all(dir / "index"));
  for (const LayerDesc& desc : index.layout.layers()) {
    EXPECT_TRUE(is_ok(LayerFile(real_disk(), BlockCache::process_wide(), dir / "layers", desc).verify()));
  }
}

TEST(Compat, FormatVersion2IsReadable) {
  const TemporaryDir dir;
  std::filesystem::copy(source_path("tests/compat/layer_v2"), dir.path() / "t",
                        std::filesystem::copy_options::recursive);
  check_golden(dir.path() / "t", true);
}

TEST(Compat, TheGoldenHistoryCanBeWrittenAgain) {
  const TemporaryDir directory;
  const char* wanted = std::getenv("HELIUM_WRITE_GOLDEN");
  const std::filesystem::path dir = wanted != nullptr ? std::filesystem::path(wanted) : directory.path() / "t";
  write_golden(dir);
  check_golden(dir, false);
  compact_golden(dir);
  check_golden(dir, true);
}

}  // namespace
}  // namespace helium::layer
