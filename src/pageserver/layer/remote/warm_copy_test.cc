// Goal: an attach reuses a secondary's files, reads the same data whatever state they are in, and handles the awaited
// timelines first.
// Method: an owner writes layers to an in-memory object store. A WarmCopy downloads them, the test changes its files,
// and a second TenantStore takes the tenant over.

#include "pageserver/layer/remote/warm_copy.h"

#include <gtest/gtest.h>

#include <fstream>

#include "common/base/log.h"
#include "common/object_store/memory_store.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

class WarmAttach : public ::testing::Test {
 protected:
  using Path = std::filesystem::path;
  static constexpr uint32_t kExtentBytes = 4096, kBlocks = 8;

  void SetUp() override {
    log::set_level(log::Level::kError);
    objects_->before = [this](MemoryStore::Operation operation, std::string_view key) {
      if (operation == MemoryStore::Operation::kGet && key.contains("/index/")) ++index_downloads_;
      return Status();
    };
    owner_ = open("owner");
    ASSERT_TRUE(is_ok(owner_->attach(TenantStore::AttachMode::kTakeOver)));
    CreateOptions create;
    create.timeline_id = root_id_;
    create.start_lsn = lsn_;
    root_ = owner_->create(create).value();
    write_layer();
    write_layer();
  }
  void TearDown() override { log::set_level(log::Level::kInfo); }

  std::unique_ptr<TenantStore> open(const std::string& name) {
    StoreOptions options = StoreOptions::defaults();
    options.scheduler = nullptr;
    options.extent_bytes = kExtentBytes;
    options.remote = std::make_shared<RemoteTenant>(objects_, TenantId());
    budget_ = options.disk_budget;
    std::filesystem::create_directories(dir_.path() / name / "timelines");
    auto tenant = std::make_unique<TenantStore>(dir_.path() / name, options, name);
    EXPECT_TRUE(is_ok(tenant->load()));
    return tenant;
  }
  void write_layer() {
    for (uint32_t block = 0; block < kBlocks; ++block) {
      Bytes page(8192);
      for (std::byte& each : page) each = static_cast<std::byte>(random_());
      const Put put{Key::rel_block(test_rel(1), block), ValueKind::kImage, true, page};
      lsn_ = lsn_ + 8;
      ASSERT_TRUE(is_ok(root_->writer().write(lsn_, {&put, 1})));
      model_.put(lsn_, put.key, {put.kind, true, page});
    }
    ASSERT_TRUE(root_->writer().freeze(lsn_, {}) && root_->writer().flush_and_wait() && root_->remote().upload());
  }
  TimelineId branch(const std::shared_ptr<TimelineStore>& ancestor) {
    CreateOptions create;
    create.timeline_id = random_id<TimelineId>();
    create.start_lsn = create.ancestor_lsn = lsn_;
    create.ancestor = ancestor;
    newest_branch_ = owner_->create(create).value();
    return create.timeline_id;
  }
  HeatMap heat() const {
    TimelineHeat timeline = root_->remote().heat();
    for (auto& [name, layer] : timeline.layers) layer.used_at = 0;  // The layers' order must not depend on the clock.
    return {kExtentBytes, {{root_id_, timeline}}};
  }
  Path warm_dir() const { return dir_.path() / "second" / TenantStore::kWarmDir; }
  Path warm_layer(size_t number) const {
    const HeatMap map = heat();
    const auto layer = std::next(map.timelines.at(root_id_).layers.begin(), static_cast<ptrdiff_t>(number));
    return WarmCopy(real_disk(), warm_dir()).layer_path(root_id_, layer->first);
  }
  // Each turn loads the copy again, as after a restart. Returns the downloaded bytes.
  Result<uint64_t> warm_up(const HeatMap& wanted, const std::shared_ptr<Disk>& disk = real_disk()) {
    std::filesystem::create_directories(warm_dir());
    uint64_t bytes = 0;
    for (bool is_done = false; !is_done;) {
      WarmCopy copy(disk, warm_dir());
      HELIUM_TRY(copy.drop_unlisted(wanted));
      HELIUM_ASSIGN(is_done, copy.download(wanted, RemoteTenant(objects_, TenantId()), 2 * kExtentBytes, bytes));
    }
    return bytes;
  }
  // Takes the tenant over, compares every version with the model, and returns the bytes of layers that it downloaded.
  uint64_t attach_and_check() {
    index_downloads_ = 0;
    const auto second = open("second");
    EXPECT_TRUE(is_ok(second->attach(TenantStore::AttachMode::kTakeOver)));
    for (const Key& key : model_.keys())
      for (Lsn at = Lsn(72); at <= lsn_; at = at + 8) expect_same(*second->members().front().store, model_, key, at);
    EXPECT_FALSE(std::filesystem::exists(warm_dir()));
    return budget_->fetched_bytes();
  }

  TemporaryDir dir_;
  const std::shared_ptr<MemoryStore> objects_ = std::make_shared<MemoryStore>();
  const TimelineId root_id_ = random_id<TimelineId>();
  Lsn lsn_{64};
  Model model_{nullptr, lsn_};
  std::mt19937 random_{1};
  int index_downloads_ = 0;
  std::shared_ptr<DiskBudget> budget_;
  std::unique_ptr<TenantStore> owner_;
  std::shared_ptr<TimelineStore> root_, newest_branch_;
};

TEST_F(WarmAttach, DownloadsNothingThatTheCopyHas) {
  EXPECT_EQ(warm_up(heat()).value(), heat().listed_bytes());
  EXPECT_EQ(warm_up(heat()).value(), 0u);
  EXPECT_EQ(attach_and_check(), 0u);
  EXPECT_EQ(index_downloads_, 0);
}

TEST_F(WarmAttach, UsesAPartialCopy) {
  ASSERT_TRUE(is_ok(warm_up(heat())));
  const HeatMap part = hottest_part(heat(), 5 * kExtentBytes);
  ASSERT_TRUE(is_ok(warm_up(part)));
  EXPECT_FALSE(std::filesystem::exists(warm_layer(1)));
  const uint64_t bytes = attach_and_check();
  EXPECT_GT(bytes, 0u);
  EXPECT_EQ(budget_->used_bytes(), 0u) << "the budget must get back what it counted for the adopted files";
}

TEST_F(WarmAttach, IgnoresAnOutdatedIndex) {
  ASSERT_TRUE(is_ok(warm_up(heat())));
  write_layer();
  EXPECT_GT(attach_and_check(), 0u);
  EXPECT_EQ(index_downloads_, 1);
}

TEST_F(WarmAttach, IgnoresTheContentOfAnotherLayer) {
  ASSERT_TRUE(is_ok(warm_up(heat())));
  const uint64_t size = std::filesystem::file_size(warm_layer(1));
  std::filesystem::copy_file(warm_layer(0), warm_layer(1), std::filesystem::copy_options::overwrite_existing);
  std::filesystem::resize_file(warm_layer(1), size);
  EXPECT_GT(attach_and_check(), 0u);
}

TEST_F(WarmAttach, IgnoresTornFiles) {
  ASSERT_TRUE(is_ok(warm_up(heat())));
  const uint64_t size = std::filesystem::file_size(warm_layer(0));
  std::filesystem::resize_file(warm_layer(0), size / 2);
  std::fstream(warm_layer(1)).seekp(5 * kExtentBytes) << std::string(kExtentBytes, '\0');
  std::filesystem::resize_file(warm_dir() / "timelines" / to_string(root_id_) / "index", 100);
  EXPECT_GT(attach_and_check(), size / 2);
  EXPECT_EQ(index_downloads_, 1);
}

TEST_F(WarmAttach, ACopyIsCompletedAfterAPowerCutAtAnyStep) {
  for (uint64_t step = 0;; ++step) {
    SCOPED_TRACE(step);
    const auto disk = std::make_shared<FaultDisk>(step);
    disk->cut_before(step);
    const bool has_finished = warm_up(heat(), disk).has_value();
    disk->crash();
    ASSERT_TRUE(is_ok(warm_up(heat())));
    ASSERT_EQ(attach_and_check(), 0u);
    std::filesystem::remove_all(dir_.path() / "second");
    if (has_finished) return;
  }
}

TEST_F(WarmAttach, AwaitedTimelinesAndTheirAncestorsAreReadyFirst) {
  for (int i = 0; i < 40; ++i) branch(root_);
  const TimelineId parent = branch(root_), child = branch(std::shared_ptr(newest_branch_));
  std::vector<std::vector<TimelineId>> batches;
  const auto second = open("second");
  const auto has_uploaded = [&](const TimelineId& id) {
    return second->remote()->list(id)->at(id).newest().generation == second->remote()->generation();
  };
  const TakeoverEvents events{.on_opened = [&] { EXPECT_EQ(second->members().size(), 43u); },
                              .awaited = [&] { return std::set{child}; },
                              .on_ready =
                                  [&](const std::vector<TimelineId>& ids) {
                                    EXPECT_TRUE(std::ranges::all_of(ids, has_uploaded));
                                    batches.push_back(ids);
                                  }};
  ASSERT_TRUE(is_ok(second->attach(TenantStore::AttachMode::kTakeOver, std::nullopt, events)));
  ASSERT_EQ(batches.size(), 3u);
  EXPECT_EQ(std::vector(batches[0].begin(), batches[0].begin() + 3), (std::vector{child, parent, root_id_}));
  EXPECT_EQ(batches[0].size() + batches[1].size() + batches[2].size(), 43u);
}

}  // namespace
}  // namespace helium::layer
