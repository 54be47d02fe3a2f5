#include "pageserver/layer/store.h"

#include <gtest/gtest.h>

#include <chrono>
#include <fstream>
#include <thread>

#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/files/layer_writer.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {
namespace {

Result<std::shared_ptr<TimelineStore>> no_ancestor(const TimelineId&) {
  return fail(ErrorCode::kNotFound, "no ancestor expected");
}

TimelineId id_of(uint8_t number) {
  TimelineId id;
  id.bytes[0] = number;
  return id;
}

CreateOptions root_options(Lsn start_lsn = Lsn(100)) {
  CreateOptions options;
  options.timeline_id = id_of(1);
  options.start_lsn = start_lsn;
  options.metadata = bytes_of("created");
  return options;
}

CreateOptions branch_options(uint8_t id, std::shared_ptr<TimelineStore> ancestor, Lsn lsn) {
  CreateOptions options;
  options.timeline_id = id_of(id);
  options.start_lsn = options.ancestor_lsn = lsn;
  options.ancestor = std::move(ancestor);
  return options;
}

Put record(const Key& key, ByteView bytes, bool will_init = false) {
  return {key, ValueKind::kRecord, will_init, bytes};
}
Put data(const Key& key, ByteView bytes) { return {key, ValueKind::kData, true, bytes}; }
Put tombstone(const Key& key) { return {key, ValueKind::kTombstone, true, {}}; }

Status write_one(TimelineStore& store, Lsn lsn, const Put& put) { return store.writer().write(lsn, {&put, 1}); }

std::string text_of(const Version& version) { return std::string(as_text(version.bytes)); }

// Goal: versions are returned newest first, down to the first one with will_init, and a read includes its own LSN.
// Method: a page with two records, an image and two more records is read at several LSNs, first from memory and then
// from the file.
TEST(Store, AKeyIsReadBackAsOfEveryLsnFromMemoryAndFromTheFile) {
  const TemporaryDir dir;
  auto store = *TimelineStore::create(dir.path() / "t", root_options());
  const Key key = Key::rel_block(test_rel(16384), 7);
  const Bytes image(8192, std::byte{7});
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), record(key, as_bytes("a"), true))));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(120), record(key, as_bytes("b")))));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(130), {key, ValueKind::kImage, true, image})));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(140), record(key, as_bytes("c")))));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(150), record(key, as_bytes("d")))));

  for (const bool on_disk : {false, true}) {
    SCOPED_TRACE(on_disk ? "on disk" : "in memory");
    if (on_disk) {
      ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(160), bytes_of("m"))));
      ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
      EXPECT_EQ(store->stats().delta_layers, 1u);
    }
    EXPECT_TRUE(store->reader().get_versions(key, Lsn(109))->empty());
    EXPECT_EQ(store->reader().get_versions(key, Lsn(110))->size(), 1u);
    const auto two = *store->reader().get_versions(key, Lsn(129));
    ASSERT_EQ(two.size(), 2u);
    EXPECT_EQ(text_of(two[0]), "b");
    EXPECT_EQ(two[1].lsn, Lsn(110));
    const auto three = *store->reader().get_versions(key, Lsn::max());
    ASSERT_EQ(three.size(), 3u);
    EXPECT_EQ(text_of(three[0]), "d");
    EXPECT_EQ(text_of(three[1]), "c");
    EXPECT_EQ(three[2].kind, ValueKind::kImage);
    EXPECT_EQ(three[2].bytes.to_bytes(), image);
    EXPECT_EQ(store->reader().list_versions(key, Lsn(110), Lsn(140))->size(), 3u);
    EXPECT_TRUE(store->reader().get_versions(Key::rel_block(test_rel(16384), 8), Lsn::max())->empty());
  }
}

TEST(Store, ASecondPutAtOneLsnReplacesTheFirst) {
  const TemporaryDir dir;
  auto store = *TimelineStore::create(dir.path() / "t", root_options());
  const Key key = Key::checkpoint();
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), data(key, as_bytes("first")))));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), data(key, as_bytes("second")))));
  const auto versions = *store->reader().list_versions(key, Lsn(), Lsn::max());
  ASSERT_EQ(versions.size(), 1u);
  EXPECT_EQ(text_of(versions[0]), "second");
}

TEST(Store, OutOfOrderWritesAndInvalidValuesAreRefused) {
  const TemporaryDir dir;
  auto store = *TimelineStore::create(dir.path() / "t", root_options());
  const Key key = Key::checkpoint();
  const auto code = [](const Status& status) { return status ? ErrorCode{} : status.error().code; };
  // A write at exactly the timeline's start_lsn is rejected.
  EXPECT_EQ(code(write_one(*store, Lsn(100), data(key, {}))), ErrorCode::kInvalid);
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), data(key, {}))));
  EXPECT_EQ(code(write_one(*store, Lsn(109), data(key, {}))), ErrorCode::kInvalid);
  EXPECT_EQ(code(store->writer().freeze(Lsn(109), {})), ErrorCode::kInvalid);
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(120), {})));
  EXPECT_EQ(code(write_one(*store, Lsn(120), data(key, {}))), ErrorCode::kInvalid);
  EXPECT_EQ(code(write_one(*store, Lsn(130), {key, ValueKind::kImage, false, {}})), ErrorCode::kInvalid);
  EXPECT_EQ(code(write_one(*store, Lsn(130), {key, static_cast<ValueKind>(9), true, {}})), ErrorCode::kInvalid);
  EXPECT_EQ(TimelineStore::create(dir.path() / "t", root_options()).error().code, ErrorCode::kExists);
  EXPECT_EQ(TimelineStore::open(dir.path() / "none", no_ancestor).error().code, ErrorCode::kNotFound);
  EXPECT_EQ(TimelineStore::create(dir.path() / "u", branch_options(2, store, Lsn())).error().code, ErrorCode::kInvalid);
}

TEST(Store, AValueOfSeveralKeysIsStoredOnce) {
  const TemporaryDir dir;
  auto store = *TimelineStore::create(dir.path() / "t", root_options());
  std::mt19937_64 random(1);
  Bytes value(100'000);
  for (std::byte& byte : value) byte = static_cast<std::byte>(random());
  std::vector<Put> puts;
  for (uint32_t i = 0; i < 40; ++i) puts.push_back(record(Key::rel_block(test_rel(1), i), value, true));
  ASSERT_TRUE(is_ok(store->writer().write(Lsn(110), puts)));
  puts.resize(3);
  Bytes other(5'000, std::byte{1});
  for (Put& put : puts) put.bytes = other;
  ASSERT_TRUE(is_ok(store->writer().write(Lsn(120), puts)));
  EXPECT_LT(store->writer().open_bytes(), 200'000u);
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(120), {})));
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  EXPECT_LT(store->stats().layer_file_bytes, 200'000u);
  for (uint32_t i = 0; i < 40; ++i) {
    EXPECT_TRUE((*store->reader().get_latest(Key::rel_block(test_rel(1), i), Lsn(119)))->bytes.to_bytes() == value);
  }
  for (uint32_t i = 0; i < 3; ++i) {
    EXPECT_TRUE((*store->reader().get_latest(Key::rel_block(test_rel(1), i), Lsn(120)))->bytes.to_bytes() == other);
  }
}

TEST(Store, AReopenedStoreResumesAtItsDiskConsistentLsn) {
  const TemporaryDir dir;
  const Key key = Key::checkpoint();
  {
    auto store = *TimelineStore::create(dir.path() / "t", root_options());
    EXPECT_EQ(store->disk_consistent_lsn(), Lsn(100));
    EXPECT_EQ(store->metadata(), bytes_of("created"));
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), data(key, as_bytes("kept")))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(115), bytes_of("at 115"))));
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
    ASSERT_TRUE(
        is_ok(store->writer().freeze(Lsn(118), bytes_of("at 118"))));  // nothing was written, so only the index changes
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
    EXPECT_EQ(store->stats().delta_layers, 1u);
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(120), data(key, as_bytes("lost")))));
  }
  auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
  EXPECT_EQ(store->disk_consistent_lsn(), Lsn(118));
  EXPECT_EQ(store->metadata(), bytes_of("at 118"));
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn::max())), "kept");
  ASSERT_TRUE(is_ok(store->writer().set_metadata(bytes_of("mine"))));
  EXPECT_FALSE(write_one(*store, Lsn(118), data(key, {})).has_value());
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(119), data(key, as_bytes("again")))));
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn::max())), "again");
  EXPECT_EQ(read_index(*real_disk(), dir.path() / "t")->metadata, bytes_of("mine"));
}

TEST(Store, BranchesOfBranchesFallThroughAndTombstonesHide) {
  const TemporaryDir dir;
  const Key a = Key::rel_size(test_rel(1));
  const Key b = Key::rel_size(test_rel(2));
  auto main = *TimelineStore::create(dir.path() / "main", root_options());
  ASSERT_TRUE(is_ok(write_one(*main, Lsn(110), data(a, as_bytes("a110")))));
  ASSERT_TRUE(is_ok(write_one(*main, Lsn(120), data(b, as_bytes("b120")))));
  ASSERT_TRUE(is_ok(write_one(*main, Lsn(140), data(a, as_bytes("a140")))));
  auto child = *TimelineStore::create(dir.path() / "child", branch_options(2, main, Lsn(130)));
  ASSERT_TRUE(is_ok(write_one(*child, Lsn(135), tombstone(b))));
  auto grandchild = *TimelineStore::create(dir.path() / "grandchild", branch_options(3, child, Lsn(150)));
  ASSERT_TRUE(is_ok(write_one(*grandchild, Lsn(160), data(b, as_bytes("b160")))));
  auto early = *TimelineStore::create(dir.path() / "early", branch_options(4, child, Lsn(132)));

  EXPECT_EQ(text_of(**child->reader().get_latest(a, Lsn::max())), "a110");
  EXPECT_EQ(text_of(**grandchild->reader().get_latest(a, Lsn::max())), "a110");
  EXPECT_EQ((*grandchild->reader().get_latest(b, Lsn(159)))->kind, ValueKind::kTombstone);
  EXPECT_EQ(text_of(**grandchild->reader().get_latest(b, Lsn(160))), "b160");
  EXPECT_EQ(text_of(**early->reader().get_latest(b, Lsn::max())), "b120");
  EXPECT_EQ(text_of(**main->reader().get_latest(a, Lsn::max())), "a140");

  const auto keys_at = [](const TimelineStore& store, Lsn at) {
    std::vector<std::string> found;
    EXPECT_TRUE(
        is_ok(store.reader().scan_latest(KeyRange::rel_sizes(1663, 5), at, [&](const Key&, const Version& version) {
          found.push_back(text_of(version));
          return true;
        })));
    return found;
  };
  EXPECT_EQ(keys_at(*child, Lsn(134)), (std::vector<std::string>{"a110", "b120"}));
  EXPECT_EQ(keys_at(*child, Lsn(135)), (std::vector<std::string>{"a110"}));
  EXPECT_EQ(keys_at(*grandchild, Lsn(160)), (std::vector<std::string>{"a110", "b160"}));
  EXPECT_EQ(keys_at(*main, Lsn(140)), (std::vector<std::string>{"a140", "b120"}));

  // Writes of the ancestor after the branch point do not affect the branch.
  ASSERT_TRUE(is_ok(write_one(*main, Lsn(200), tombstone(a))));
  EXPECT_EQ(keys_at(*grandchild, Lsn::max()), (std::vector<std::string>{"a110", "b160"}));
}

// Goal: a flush creates an image for a key with a long chain of records, and readers see it. If redo fails, the records
// are kept.
TEST(Store, AnImageIsMadeOfALongChainWhileFlushing) {
  const TemporaryDir dir;
  CreateOptions options = root_options();
  options.store.limits.max_chain_records = 10;
  options.store.scheduler = nullptr;
  auto store = *TimelineStore::create(dir.path() / "t", options);
  const Key hot = Key::rel_block(test_rel(1), 0);
  const Key refused = Key::rel_block(test_rel(1), 1);
  const Key cool = Key::rel_block(test_rel(1), 2);
  const TimelineStore* reader = store.get();
  const TestInterpreter interpreter([&](const Key& key, Lsn lsn) -> Result<Bytes> {
    if (key == refused) return fail(ErrorCode::kRedo, "does not fit");
    HELIUM_ASSIGN(const auto versions,
                  reader->reader().get_versions(key, lsn));  // the interpreter may read from the store
    return Bytes(8192, static_cast<std::byte>(versions.size()));
  });
  store->set_interpreter(&interpreter);
  uint64_t lsn = 110;
  const auto write_rounds = [&](int rounds) {
    for (int i = 0; i < rounds; ++i, ++lsn) {
      const Put puts[] = {record(hot, as_bytes("h")), record(refused, as_bytes("r"))};
      ASSERT_TRUE(is_ok(store->writer().write(Lsn(lsn), puts)));
    }
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(lsn), record(cool, as_bytes("c")))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(lsn), {})));
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
    ++lsn;
  };
  write_rounds(6);  // 6 records: no image yet
  EXPECT_EQ(store->reader().get_versions(hot, Lsn::max())->size(), 6u);
  write_rounds(6);  // 12 records in two layers: merging them creates an image at the last record
  ASSERT_TRUE(is_ok(store->compactor().run_job({.compact_upto_lsn = Lsn::max()})));
  const auto versions = *store->reader().get_versions(hot, Lsn::max());
  ASSERT_EQ(versions.size(), 1u);
  EXPECT_EQ(versions[0].kind, ValueKind::kImage);
  EXPECT_EQ(versions[0].lsn, Lsn(lsn - 2));
  EXPECT_EQ(versions[0].bytes.data()[0], std::byte{12});
  // A read just before the image's LSN still gets all earlier records.
  EXPECT_EQ(store->reader().get_versions(hot, Lsn(lsn - 3))->size(), 11u);
  EXPECT_EQ(store->reader().get_versions(refused, Lsn::max())->size(), 12u);
  EXPECT_EQ(store->reader().get_versions(cool, Lsn::max())->size(), 2u);
  write_rounds(10);  // 10 records in one layer: the flush creates the image
  EXPECT_EQ(store->reader().get_versions(hot, Lsn::max())->size(), 1u);
  EXPECT_EQ(store->stats().hot_images, 1u);
}

TEST(Store, AnImportIsOneImageLayerAndMissingKeysAreAbsent) {
  const TemporaryDir dir;
  const Key page = Key::rel_block(test_rel(1), 0);
  {
    auto store = *TimelineStore::create(dir.path() / "t", root_options());
    auto import = *store->writer().begin_import();
    ASSERT_TRUE(is_ok(import->add(page, ValueKind::kImage, Bytes(8192, std::byte{5}))));
    ASSERT_TRUE(is_ok(import->add(Key::checkpoint(), ValueKind::kData, as_bytes("old"))));
    ASSERT_TRUE(is_ok(import->add(Key::checkpoint(), ValueKind::kData, as_bytes("ckpt"))));
    EXPECT_EQ(import->add(page, ValueKind::kRecord, {}).error().code, ErrorCode::kInvalid);
    ASSERT_TRUE(is_ok(import->finish(bytes_of("imported"))));
    EXPECT_EQ(store->writer().begin_import().error().code, ErrorCode::kInvalid);
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), record(page, as_bytes("r")))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(110), bytes_of("110"))));
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  }
  auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
  EXPECT_EQ(store->stats().image_layers, 1u);
  const auto versions = *store->reader().get_versions(page, Lsn(110));
  ASSERT_EQ(versions.size(), 2u);
  EXPECT_EQ(versions[1].bytes.data()[0], std::byte{5});
  EXPECT_EQ(text_of(**store->reader().get_latest(Key::checkpoint(), Lsn(100))), "ckpt");
  EXPECT_FALSE((*store->reader().get_latest(Key::checkpoint(), Lsn(99))).has_value());
  EXPECT_TRUE(store->reader().get_versions(Key::control_file(), Lsn(200))->empty());
}

TEST(Store, RunsOfAnImportComeInAnyOrderAndOtherBlocksFillTheGaps) {
  const TemporaryDir dir;
  CreateOptions options = root_options();
  options.store.limits.partition_bytes = 10 * kPageBytes;
  const auto block = [](uint32_t number) { return Key::rel_block(test_rel(1 + number / 50), number % 50); };
  {
    auto store = *TimelineStore::create(dir.path() / "t", options);
    const auto import = *store->writer().begin_import();
    std::set<uint32_t> in_runs;
    for (const auto& [first, end] : {std::pair(125u, 150u), {20u, 30u}, {50u, 51u}, {5u, 20u}}) {
      for (uint32_t i = first; i < end; in_runs.insert(i++))
        ASSERT_TRUE(is_ok(import->add_to_run(block(i), ValueKind::kImage, Bytes(8192, std::byte(i)))));
    }
    for (uint32_t i = 0; i < 125; ++i)
      EXPECT_EQ(import->add(block(i), ValueKind::kImage, Bytes(8192, std::byte(i))).has_value(), !in_runs.contains(i));
    ASSERT_TRUE(is_ok(import->finish({})));
  }
  auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
  for (uint32_t i = 0; i < 150; ++i)
    EXPECT_EQ((*store->reader().get_latest(block(i), Lsn(100))).value().bytes.data()[0], std::byte(i));
}

TEST(Store, ALargeImportIsWrittenOnePartitionAtATime) {
  const TemporaryDir dir;
  CreateOptions options = root_options();
  options.store.limits.partition_bytes = 10 * kPageBytes;
  auto store = *TimelineStore::create(dir.path() / "t", options);
  auto import = *store->writer().begin_import();
  const auto block = [](uint32_t number) { return Key::rel_block(test_rel(1), number); };
  for (uint32_t i = 0; i < 35; ++i)
    ASSERT_TRUE(is_ok(import->add(block(i), ValueKind::kImage, Bytes(8192, static_cast<std::byte>(i)))));
  EXPECT_EQ(import->add(block(5), ValueKind::kZeroPage, {}).error().code, ErrorCode::kInvalid);
  ASSERT_TRUE(is_ok(import->add(Key::checkpoint(), ValueKind::kData, as_bytes("last"))));
  ASSERT_TRUE(is_ok(import->finish({})));
  EXPECT_EQ(store->stats().image_layers, 4u);
  for (uint32_t i = 0; i < 35; ++i)
    EXPECT_EQ((*store->reader().get_latest(block(i), Lsn(100)))->bytes.data()[0], static_cast<std::byte>(i));
  EXPECT_EQ(text_of(**store->reader().get_latest(Key::checkpoint(), Lsn(100))), "last");
}

// Goal: a full disk loses no data. The layer stays readable in memory, writes continue up to max_frozen_layers, and
// freeze() then waits. Everything resumes once there is free space.
TEST(Store, AFullDiskDelaysFlushesAndLosesNothing) {
  const TemporaryDir dir;
  const auto disk = std::make_shared<FaultDisk>(1);
  CreateOptions options = root_options();
  options.store.disk = disk;
  options.store.max_frozen_layers = 2;
  auto store = *TimelineStore::create(dir.path() / "t", options);
  disk->set_full(true);
  const Key key = Key::checkpoint();
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), data(key, as_bytes("one")))));
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(110), {})));
  const Status flushed = store->writer().flush_and_wait();
  ASSERT_FALSE(flushed);
  EXPECT_EQ(flushed.error().code, ErrorCode::kNoSpace);
  EXPECT_EQ(store->disk_consistent_lsn(), Lsn(100));
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(120), data(key, as_bytes("two")))));
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(120), {})));
  EXPECT_TRUE(store->writer().freeze_would_wait());
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(130), data(key, as_bytes("three")))));
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn(110))), "one");
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn(125))), "two");

  std::thread waiting([&] { EXPECT_TRUE(is_ok(store->writer().freeze(Lsn(130), {}))); });
  std::this_thread::sleep_for(std::chrono::milliseconds(20));
  EXPECT_EQ(store->stats().frozen_layers, 2u);
  disk->set_full(false);
  waiting.join();
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  EXPECT_EQ(store->disk_consistent_lsn(), Lsn(130));
  EXPECT_EQ(store->stats().frozen_layers, 0u);
  EXPECT_EQ(store->stats().delta_layers, 3u);
  EXPECT_GE(store->stats().flush_errors, 1u);
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn(110))), "one");
  EXPECT_EQ(text_of(**store->reader().get_latest(key, Lsn(125))), "two");
}

TEST(Store, StopEndsAFreezeThatWaits) {
  const TemporaryDir dir;
  const auto disk = std::make_shared<FaultDisk>(1);
  CreateOptions options = root_options();
  options.store.disk = disk;
  options.store.max_frozen_layers = 1;
  auto store = *TimelineStore::create(dir.path() / "t", options);
  disk->set_full(true);
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(110), {})));
  std::thread waiting([&] { EXPECT_EQ(store->writer().freeze(Lsn(120), {}).error().code, ErrorCode::kCanceled); });
  std::this_thread::sleep_for(std::chrono::milliseconds(20));
  store->stop();
  waiting.join();
}

TEST(Store, ADamagedLayerFailsOnlyTheReadsThatNeedIt) {
  const TemporaryDir dir;
  const Key damaged = Key::rel_block(test_rel(1), 0);
  const Key healthy = Key::rel_block(test_rel(2), 0);
  {
    auto store = *TimelineStore::create(dir.path() / "t", root_options());
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(110), record(damaged, Bytes(9000, std::byte{1}), true))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(110), {})));
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(120), record(healthy, Bytes(9000, std::byte{2}), true))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(120), {})));
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  }
  std::filesystem::path victim;
  for (const auto& entry : std::filesystem::directory_iterator(dir.path() / "t" / "layers")) {
    if (entry.path().string().contains("65-000000000000006f")) victim = entry.path();
  }
  ASSERT_FALSE(victim.empty());
  std::fstream(victim, std::ios::in | std::ios::out | std::ios::binary).seekp(160) << "XXXX";
  {
    auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
    const auto read = store->reader().get_versions(damaged, Lsn(200));
    ASSERT_FALSE(read);
    EXPECT_EQ(read.error().code, ErrorCode::kCorrupt);
    EXPECT_NE(read.error().message.find(victim.filename().string()), std::string::npos) << read.error().message;
    EXPECT_NE(read.error().message.find("at 128"), std::string::npos) << read.error().message;
    EXPECT_EQ(store->reader().get_versions(healthy, Lsn(200))->size(), 1u);
    EXPECT_TRUE(store->reader().get_versions(damaged, Lsn(109))->empty());
  }
  std::filesystem::remove(victim);
  auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
  EXPECT_EQ(store->reader().get_versions(damaged, Lsn(200)).error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(store->reader().get_versions(healthy, Lsn(200))->size(), 1u);
}

// Goal: a delta layer has entries below and above an image layer. Reads return each version once, chains end at the
// image, and keys that the image lacks are hidden.
// Method: the layers and the index are written by hand.
TEST(Store, AnImageLayerInsideADeltaLayersRangeEndsChainsAndHidesOlderKeys) {
  const TemporaryDir directory;
  const auto dir = directory.path() / "t";
  {
    auto store = *TimelineStore::create(dir, root_options(Lsn(5)));
  }
  const Key live_key = Key::rel_block(test_rel(1), 0);
  const Key dropped = Key::rel_block(test_rel(1), 1);
  TimelineIndex index = *decode_timeline_index(*real_disk()->read_all(dir / "index"));
  index.disk_consistent_lsn = Lsn(100);
  const auto add_layer = [&](const LayerRange& range, const std::vector<std::pair<Position, ValueKind>>& versions) {
    auto writer = *LayerWriter::create(real_disk(), dir / "layers" / layer_name(range), range);
    for (const auto& [position, kind] : versions) {
      const bool will_init = kind == ValueKind::kImage || position.lsn == Lsn(10);
      ASSERT_TRUE(is_ok(writer->add(position, kind, will_init, as_bytes("value"))));
    }
    const LayerDesc layer{range, writer->finish()->file_size};
    if (range.is_image())
      return index.layout.insert({{range.kind, index.layout.partitions.back().keys, range.lsns}, layer});
    index.layout.insert({{range.kind, range.keys, LsnRange(range.lsns.start(), Lsn(31))}, layer});
    index.layout.insert({{range.kind, range.keys, LsnRange(Lsn(31), range.lsns.end())}, layer});
  };
  constexpr auto kRecord = ValueKind::kRecord;
  add_layer({LayerKind::kDelta, {live_key, dropped.next()}, LsnRange(Lsn(6), Lsn(101))},
            {{{live_key, Lsn(10)}, kRecord},
             {{live_key, Lsn(20)}, kRecord},
             {{live_key, Lsn(30)}, kRecord},
             {{live_key, Lsn(40)}, kRecord},
             {{dropped, Lsn(10)}, kRecord},
             {{dropped, Lsn(20)}, kRecord}});
  add_layer({LayerKind::kImage, KeyRange::all(), LsnRange(Lsn(30), Lsn(31))},
            {{{live_key, Lsn(30)}, ValueKind::kImage}});
  ASSERT_TRUE(is_ok(real_disk()->replace_file(dir / "index", encode_timeline_index(index))));

  auto store = *TimelineStore::open(dir, no_ancestor);
  const auto lsns = [&](const Key& key, Lsn at) {
    std::vector<uint64_t> found;
    const auto versions = *store->reader().get_versions(key, at);
    for (const Version& version : versions) found.push_back(version.lsn.bytes());
    return found;
  };
  EXPECT_EQ(lsns(live_key, Lsn(50)), (std::vector<uint64_t>{40, 30}));
  EXPECT_EQ((*store->reader().get_versions(live_key, Lsn(50)))[1].kind, ValueKind::kImage);
  EXPECT_EQ(lsns(live_key, Lsn(30)), (std::vector<uint64_t>{30}));
  EXPECT_EQ(lsns(live_key, Lsn(29)), (std::vector<uint64_t>{20, 10}));
  EXPECT_EQ(lsns(dropped, Lsn(29)), (std::vector<uint64_t>{20, 10}));
  EXPECT_EQ(lsns(dropped, Lsn(30)), (std::vector<uint64_t>{}));
  EXPECT_FALSE((*store->reader().get_latest(dropped, Lsn(50))).has_value());
  EXPECT_EQ(store->reader().list_versions(live_key, Lsn(), Lsn(50))->size(), 2u);
  const auto scanned = [&](Lsn at) {
    size_t keys = 0;
    EXPECT_TRUE(is_ok(
        store->reader().scan_latest(KeyRange::all(), at, [&](const Key&, const Version&) { return ++keys > 0; })));
    return keys;
  };
  EXPECT_EQ(scanned(Lsn(29)), 2u);
  EXPECT_EQ(scanned(Lsn(50)), 1u);
}

TEST(Store, OfUnlistedFilesOnlyCrashLeftoversAreRemoved) {
  const TemporaryDir dir;
  const Key key = Key::checkpoint();
  {
    auto store = *TimelineStore::create(dir.path() / "t", root_options());
    ASSERT_TRUE(is_ok(write_one(*store, Lsn(120), data(key, as_bytes("x")))));
    ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(120), {})));
    ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  }
  const auto stray = [&](LayerKind kind, Lsn start, Lsn end) {
    const auto path = dir.path() / "t" / "layers" / layer_name(LayerRange{kind, KeyRange::all(), LsnRange(start, end)});
    std::ofstream(path) << "half a layer";
    return path;
  };
  const auto unpublished = stray(LayerKind::kDelta, Lsn(119), Lsn(126)),
             not_taken_again = stray(LayerKind::kDelta, Lsn(121), Lsn(130));
  // Opening and flushing must keep these unlisted files. No WAL that is ingested again would recreate the two layers.
  // Such layers can exist if an administrator restored an older index or copied the index of another timeline.
  const auto older = stray(LayerKind::kDelta, Lsn(112), Lsn(121)), image = stray(LayerKind::kImage, Lsn(120), Lsn(121)),
             foreign = dir.path() / "t" / "layers" / "notes";
  std::ofstream(foreign) << "x";
  auto store = *TimelineStore::open(dir.path() / "t", no_ancestor);
  ASSERT_TRUE(is_ok(write_one(*store, Lsn(125), data(key, as_bytes("y")))));
  ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(125), {})));
  ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
  EXPECT_FALSE(std::filesystem::exists(unpublished));
  for (const auto& path : {not_taken_again, older, image, foreign}) EXPECT_TRUE(std::filesystem::exists(path)) << path;
  EXPECT_TRUE((*store->reader().get_latest(key, Lsn(120))).has_value());
}

// An administrator who lost the index restores an older copy. The correct index may be found later.
TEST(Store, AnOlderIndexRemovesNoLayerThatALaterOneLists) {
  const TemporaryDir directory;
  const std::filesystem::path dir = directory.path() / "t", copy = directory.path() / "copy",
                              last = directory.path() / "last";
  const Key key = Key::checkpoint();
  {
    auto store = *TimelineStore::create(dir, root_options());
    for (const uint64_t lsn : {110, 120, 130}) {
      ASSERT_TRUE(is_ok(write_one(*store, Lsn(lsn), data(key, as_bytes(std::to_string(lsn))))));
      ASSERT_TRUE(is_ok(store->writer().freeze(Lsn(lsn), {})));
      ASSERT_TRUE(is_ok(store->writer().flush_and_wait()));
      if (lsn == 110) std::filesystem::copy_file(dir / "index", copy);
    }
  }
  std::filesystem::rename(dir / "index", last);
  std::filesystem::rename(copy, dir / "index");
  ASSERT_TRUE(is_ok(TimelineStore::open(dir, no_ancestor)));
  std::filesystem::rename(last, dir / "index");
  auto store = *TimelineStore::open(dir, no_ancestor);
  for (const uint64_t lsn : {110, 120, 130}) {
    const auto found = store->reader().get_latest(key, Lsn(lsn));
    ASSERT_TRUE(is_ok(found));
    EXPECT_EQ(text_of(**found), std::to_string(lsn));
  }
}

}  // namespace
}  // namespace helium::layer
