// Goal: a scan needs few round trips to the object store, a point read fetches little, and no tenant loses its share of
// the disk. Method: layers of arbitrary bytes in a store that counts its requests.

#include "pageserver/layer/files/layer_bytes.h"

#include <gtest/gtest.h>

#include <list>
#include <thread>

#include "common/object_store/memory_store.h"
#include "pageserver/layer/store_options.h"
#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

class RemoteLayers : public ::testing::Test {
 protected:
  static constexpr size_t kExtent = 1024, kSize = 300 * kExtent + 7;

  void SetUp() override {
    for (size_t i = 0; i < kSize; ++i) content_.push_back(static_cast<std::byte>(i % 251));
    store_->before = [this](MemoryStore::Operation operation, std::string_view) -> Status {
      own_gets_ += operation == MemoryStore::Operation::kGet && std::this_thread::get_id() == test_thread_;
      if (operation == MemoryStore::Operation::kGet) is_stalled_.wait(true);
      if (operation == MemoryStore::Operation::kGet && ++gets_ % failure_period_ == 0)
        return fail(ErrorCode::kIo, "injected");
      return {};
    };
  }
  LayerBytes& add(const std::string& tenant, bool is_local) {
    const std::string name = std::to_string(layers_.size());
    EXPECT_TRUE(is_ok(store_->put(name, content_, PutMode::kReplace)));
    const LayerContext context{
        StoreOptions::defaults().disk, dir_.path(), nullptr, budget_, store_, "", kExtent, {}, tenant, false};
    return layers_.emplace_back(std::make_shared<LayerContext>(context), name, kSize, is_local);
  }
  bool read(LayerBytes& layer, size_t offset) {
    const size_t size = std::min<size_t>(300, kSize - offset);
    const Result<Bytes> bytes = layer.read(offset, size, [](Bytes&) { return Status(); });
    EXPECT_TRUE(!bytes || std::ranges::equal(*bytes, ByteView(content_).subspan(offset, size)));
    return bytes.has_value();
  }

  const std::thread::id test_thread_ = std::this_thread::get_id();
  std::atomic<int> gets_{0}, own_gets_{0}, failure_period_{INT32_MAX};
  std::atomic<bool> is_stalled_{false};
  const TemporaryDir dir_;
  const std::shared_ptr<MemoryStore> store_ = std::make_shared<MemoryStore>();
  std::shared_ptr<DiskBudget> budget_ = std::make_shared<DiskBudget>(10 * kSize);
  Bytes content_;
  std::list<LayerBytes> layers_;
};

TEST_F(RemoteLayers, OnlyASequentialReaderReadsAhead) {
  LayerBytes &scanned = add("a", false), &probed = add("a", false);
  for (const size_t extent : {0, 299, 17, 150, 151, 40}) ASSERT_TRUE(read(probed, extent * kExtent));
  EXPECT_EQ(budget_->fetched_bytes(), 6 * kExtent);
  own_gets_ = 0;
  for (size_t offset = 0; offset < kSize; offset += 300) ASSERT_TRUE(read(scanned, offset));
  EXPECT_LE(own_gets_, 8);
  EXPECT_LE(gets_, 6 + 8 + 300 / 8 + 8);
  EXPECT_LE(budget_->fetched_bytes(), kSize + (6 + 8) * kExtent);
}

TEST_F(RemoteLayers, ScansGetTheRightBytesInSpiteOfFailuresAndEvictions) {
  LayerBytes& layer = add("a", false);
  failure_period_ = 5;
  std::vector<std::jthread> readers;
  for (size_t i = 0; i < 4; ++i)
    readers.emplace_back([&, i] {
      for (size_t offset = i * 20'000, count = 1; offset < kSize; ++count) {
        if (read(layer, offset)) offset += 300;
        if (count % 400 == 0) layer.evict();
      }
    });
}

TEST_F(RemoteLayers, ASmallTenantLosesItsLayersOnlyOnAFullDisk) {
  LayerBytes& small = add("small", true);
  small.mark_uploaded();
  for (int i = 0; i < 20; ++i) add("large", true);
  budget_->enforce();
  EXPECT_EQ(budget_->evictions(), 0u);
  for (LayerBytes& each : layers_) each.mark_uploaded();
  budget_->enforce();
  EXPECT_EQ(budget_->used_bytes(), 9 * kSize);
  EXPECT_EQ(small.local_bytes() + layers_.back().local_bytes(), 2 * kSize);
  for (int i = 0; i < 20; ++i) add("large", true);
  budget_->evict_bytes(9 * kSize);
  EXPECT_EQ(small.local_bytes(), 0u);
}

TEST_F(RemoteLayers, StalledPrefetchesAreBoundedAndBlockNeitherADestructorNorAnotherTenant) {
  is_stalled_ = true;
  for (const char* tenant : {"a", "a", "b", "c"})
    EXPECT_TRUE(add(tenant, false).prefetch(0, kSize, PrefetchThreads::kScan));
  add("a", false).prefetch(0, 1, PrefetchThreads::kLookup);
  layers_.clear();
  is_stalled_ = false;
  is_stalled_.notify_all();
  budget_.reset();
  EXPECT_EQ(gets_, 16 + 16 + 1);
  EXPECT_TRUE(std::filesystem::is_empty(dir_.path()));
}

}  // namespace
}  // namespace helium::layer
