// Goal: after a power loss at any disk operation, the store opens again with a disk_consistent_lsn no lower than the
// one it had reported. It has the metadata of that LSN and exactly the history up to it.
// Method: one script (create, import, writes, freezes, flushes, metadata, a branch) is run repeatedly, with a power
// loss before each of its disk operations in turn. Part of the unsynced data is discarded. The store is then opened on
// the real disk and compared with the model.

#include <gtest/gtest.h>

#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/files/layer_file.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {
namespace {

constexpr Lsn kCrashStart{1000};

std::vector<Key> script_keys() {
  std::vector<Key> keys;
  for (uint32_t i = 0; i < 8; ++i) keys.push_back(Key::rel_block(test_rel(1), i));
  return keys;
}

Bytes metadata_at(Lsn lsn) { return bytes_of("metadata of " + to_string(lsn)); }

struct Announced {
  bool created = false;
  bool imported = false;
  bool branched = false;
  Lsn disk_consistent_lsn;
};

// Returns the value that the script writes at `lsn`. It is the same in every run.
Bytes value_at(Lsn lsn) { return Bytes(3000 + lsn.bytes() % 700, static_cast<std::byte>(lsn.bytes() * 7)); }

// Runs the script until the power fails, and returns what the store had acknowledged by then.
Announced run_script(const std::filesystem::path& dir, const std::shared_ptr<FaultDisk>& disk) {
  Announced announced;
  CreateOptions options;
  options.timeline_id.bytes[0] = 1;
  options.start_lsn = kCrashStart;
  options.metadata = bytes_of("created");
  options.store.disk = disk;
  options.store.scheduler = nullptr;  // no background threads, so that the operation count is deterministic
  auto created = TimelineStore::create(dir / "main", options);
  if (!created) return announced;
  announced.created = true;
  announced.disk_consistent_lsn = kCrashStart;
  const std::shared_ptr<TimelineStore> store = *created;

  auto import = *store->writer().begin_import();
  for (const Key& key : script_keys()) {
    EXPECT_TRUE(is_ok(import->add(key, ValueKind::kImage, Bytes(8192, std::byte{9}))));
  }
  announced.imported = import->finish(metadata_at(kCrashStart)).has_value();
  if (!announced.imported) return announced;

  const std::vector<Key> keys = script_keys();
  Lsn lsn = kCrashStart;
  for (int round = 0; round < 4; ++round) {
    for (int i = 0; i < 6; ++i) {
      lsn = lsn + 10;
      const Bytes value = value_at(lsn);
      const Put puts[] = {{keys[(lsn.bytes() / 10) % keys.size()], ValueKind::kRecord, false, value},
                          {keys[(lsn.bytes() / 30) % keys.size()], ValueKind::kRecord, false, value}};
      EXPECT_TRUE(is_ok(store->writer().write(lsn, puts)));
    }
    if (!store->writer().freeze(lsn, metadata_at(lsn))) break;
    Status flushed = store->writer().flush_and_wait();
    while (!flushed && !disk->is_cut()) flushed = store->writer().flush_and_wait();  // retry after a transient failure
    EXPECT_EQ(flushed.has_value(), store->disk_consistent_lsn() == lsn);
    announced.disk_consistent_lsn = store->disk_consistent_lsn();
    if (!flushed) break;
    if (round == 2) {
      CreateOptions branch;
      branch.timeline_id.bytes[0] = 2;
      branch.ancestor = store;
      branch.start_lsn = branch.ancestor_lsn = kCrashStart + 70;
      branch.store.disk = disk;
      announced.branched = TimelineStore::create(dir / "branch", branch).has_value();
    }
  }
  return announced;
}

Model model_up_to(Lsn end, bool imported) {
  Model model(nullptr, kCrashStart);
  const std::vector<Key> keys = script_keys();
  for (const Key& key : keys) {
    if (imported) model.put(kCrashStart, key, {ValueKind::kImage, true, Bytes(8192, std::byte{9})});
  }
  for (Lsn lsn = kCrashStart + 10; lsn <= end; lsn = lsn + 10) {
    const Content content{ValueKind::kRecord, false, value_at(lsn)};
    model.put(lsn, keys[(lsn.bytes() / 10) % keys.size()], content);
    model.put(lsn, keys[(lsn.bytes() / 30) % keys.size()], content);
  }
  return model;
}

Result<std::shared_ptr<TimelineStore>> no_ancestor_known(const TimelineId&) {
  return fail(ErrorCode::kNotFound, "no ancestor expected");
}

void check_after_crash(const std::filesystem::path& dir, const Announced& announced) {
  StoreOptions options = StoreOptions::defaults();
  // FaultDisk performs no real syncs. They are not needed here, because this function checks only the stored data.
  options.disk = std::make_shared<FaultDisk>(0);
  auto opened = TimelineStore::open(dir / "main", no_ancestor_known, options);
  if (!announced.created && !opened) {
    EXPECT_EQ(opened.error().code, ErrorCode::kNotFound) << opened.error().message;
    return;
  }
  ASSERT_TRUE(is_ok(opened));
  const std::shared_ptr<TimelineStore> store = *opened;
  EXPECT_GE(store->disk_consistent_lsn(), announced.disk_consistent_lsn);
  const bool imported = store->stats().image_layers > 0;
  EXPECT_TRUE(imported || !announced.imported);
  EXPECT_EQ(store->metadata(), imported ? metadata_at(store->disk_consistent_lsn()) : bytes_of("created"));

  const Model model = model_up_to(store->disk_consistent_lsn(), imported);
  for (const Key& key : script_keys()) {
    for (Lsn lsn = kCrashStart; lsn <= kCrashStart + 300; lsn = lsn + 10) expect_same(*store, model, key, lsn);
  }
  expect_same_scan(*store, model, KeyRange::all(), Lsn::max());

  const TimelineIndex index = *decode_timeline_index(*real_disk()->read_all(dir / "main" / "index"));
  for (const LayerDesc& desc : index.layout.layers()) {
    const LayerFile file(real_disk(), BlockCache::process_wide(), dir / "main" / "layers", desc);
    EXPECT_TRUE(is_ok(file.verify()));
  }

  auto branch = TimelineStore::open(
      dir / "branch", [&](const TimelineId&) -> Result<std::shared_ptr<TimelineStore>> { return store; }, options);
  if (announced.branched || branch) {
    ASSERT_TRUE(is_ok(branch));
    for (const Key& key : script_keys()) {
      EXPECT_TRUE(contents(*(*branch)->reader().get_versions(key, Lsn::max())) == model.chain(key, kCrashStart + 70));
    }
  }

  // Check that the reopened store accepts writes. Flushing past the end of the script's WAL must also remove every
  // layer file that the crash left behind and that the index does not list.
  const Put put{Key::checkpoint(), ValueKind::kData, true, as_bytes("on")};
  const Lsn next = kCrashStart + 300;
  ASSERT_TRUE(is_ok(store->writer().write(next, {&put, 1})));
  ASSERT_TRUE(is_ok(store->writer().freeze(next, {})));
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  EXPECT_EQ(real_disk()->list_dir(dir / "main" / "layers")->size(), index.layout.layers().size() + 1);
}

void cut_power_at_each_operation(uint64_t seeds) {
  uint64_t operations = 0;
  {
    const TemporaryDir dir;
    const auto disk = std::make_shared<FaultDisk>(0);
    const Announced announced = run_script(dir.path(), disk);
    operations = disk->operations();
    ASSERT_TRUE(announced.branched);
    ASSERT_EQ(announced.disk_consistent_lsn, kCrashStart + 240);
  }
  ASSERT_GT(operations, 40u);
  for (uint64_t cut = 0; cut <= operations; ++cut) {
    for (uint64_t seed = 0; seed < seeds; ++seed) {
      SCOPED_TRACE(::testing::Message() << "seed " << seed << ", power cut before disk operation " << cut);
      const TemporaryDir dir;
      const auto disk = std::make_shared<FaultDisk>(seed);
      disk->cut_before(cut);
      const Announced announced = run_script(dir.path(), disk);
      disk->crash();
      check_after_crash(dir.path(), announced);
      if (::testing::Test::HasFailure()) return;
    }
  }
}

TEST(StoreCrash, APowerCutAtAnyDiskOperationLosesNoDurableData) { cut_power_at_each_operation(2); }
TEST(StoreCrash, LongSeriesOfPowerCutsLosesNoDurableData) { cut_power_at_each_operation(6); }

// Goal: retrying a flush that failed at any operation damages no file that the index may already reference.
// Method: run_script() runs repeatedly. In each run a different disk operation fails once, and the power fails a few
// operations later. The store is then reopened and checked.
TEST(StoreCrash, APowerCutDuringAFlushRetryLosesNoDurableData) {
  uint64_t operations = 0;
  {
    const TemporaryDir dir;
    const auto disk = std::make_shared<FaultDisk>(0);
    ASSERT_TRUE(run_script(dir.path(), disk).branched);
    operations = disk->operations();
  }
  for (uint64_t failure = 0; failure < operations; ++failure) {
    for (uint64_t cut = failure + 1; cut < failure + 9; ++cut) {
      SCOPED_TRACE(::testing::Message() << "disk operation " << failure << " fails, power cut before " << cut);
      const TemporaryDir dir;
      const auto disk = std::make_shared<FaultDisk>(cut);
      disk->fail_once(failure);
      disk->cut_before(cut);
      const Announced announced = run_script(dir.path(), disk);
      disk->crash();
      check_after_crash(dir.path(), announced);
      if (::testing::Test::HasFailure()) return;
    }
  }
}

}  // namespace
}  // namespace helium::layer
