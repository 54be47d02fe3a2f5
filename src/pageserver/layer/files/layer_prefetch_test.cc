// Goal: a cold page costs two round trips however many layers it has, and a flush none. Method: the object store holds
// its responses until all requests of a round have arrived.

#include <random>
#include "common/object_store/memory_store.h"
#include "pageserver/layer/files/layer_map.h"
#include "pageserver/layer/remote/remote_tenant.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

class ColdLayers : public ::testing::Test {
 protected:
  static constexpr size_t kFiles = 6;

  void SetUp() override {
    const auto objects = std::make_shared<MemoryStore>();
    objects->before = [this](MemoryStore::Operation operation, std::string_view key) {
      if (operation != MemoryStore::Operation::kGet || !key.contains("/layers/")) return Status();
      MutexLock lock(mutex_);
      const size_t round_end = ++gets_ <= 2 * kFiles ? 2 * kFiles : 3 * kFiles;
      arrived_.notify_all();
      EXPECT_TRUE(
          arrived_.wait_for(lock, std::chrono::seconds(20), [&] { return gets_ >= round_end || HasFailure(); }));
      return Status();
    };
    StoreOptions options = StoreOptions::defaults();
    options.extent_bytes = 16 << 10;
    options.limits.level0_files = options.limits.level0_files_max;
    options.remote = std::make_shared<RemoteTenant>(objects, TenantId());
    std::filesystem::create_directory(dir_.path() / "timelines");
    tenant_ = std::make_unique<TenantStore>(dir_.path(), options, "a");
    ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
    store_ = *tenant_->create({TimelineId{{1}}, lsn_});
    for (size_t file = 0; file < kFiles; ++file) {
      for (uint32_t blkno = 0; blkno < 200; ++blkno) write(Key::rel_block(test_rel(1), blkno));
      flush();
    }
    ASSERT_TRUE(is_ok(store_->remote().upload()));
    store_->remote().evict();
  }
  void write(const Key& key) {
    std::array<uint64_t, 128> noise;
    std::ranges::generate(noise, std::ref(random_));
    const Put put{key, ValueKind::kRecord, false, std::as_bytes(std::span(noise))};
    ASSERT_TRUE(store_->writer().write(lsn_ = lsn_ + 1, {&put, 1}));
  }
  void flush() { ASSERT_TRUE(store_->writer().freeze(lsn_, {}) && store_->writer().flush_and_wait()); }

  const TemporaryDir dir_;
  const Key key_ = Key::rel_block(test_rel(1), 100);
  Mutex mutex_;
  CondVar arrived_;
  std::atomic<size_t> gets_{0};
  std::mt19937_64 random_;
  Lsn lsn_{100};
  const TestInterpreter interpreter_{[this](const Key& key, Lsn at) -> Result<Bytes> {
    HELIUM_TRY(store_->reader().get_versions(key, at));
    return Bytes(kPageBytes);
  }};
  std::shared_ptr<TimelineStore> store_;
  std::unique_ptr<TenantStore> tenant_;
};

TEST_F(ColdLayers, APageTakesTwoRoundTrips) {
  EXPECT_EQ(store_->reader().get_versions(key_, lsn_).value().size(), kFiles);
  EXPECT_EQ(gets_, 3 * kFiles);
}

TEST_F(ColdLayers, AFlushCreatesOnlyTheImagesThatNeedNoDownload) {
  const Key local_key = Key::rel_block(test_rel(1), 900);
  store_->set_interpreter(&interpreter_);
  for (int i = 0; i < 200; ++i) write(i % 2 == 0 ? key_ : local_key);
  flush();
  EXPECT_EQ(gets_, 0u);
  EXPECT_EQ(store_->reader().get_latest(key_, lsn_).value()->kind, ValueKind::kRecord);
  EXPECT_EQ(store_->reader().get_latest(local_key, lsn_).value()->kind, ValueKind::kImage);
}

}  // namespace
}  // namespace helium::layer
