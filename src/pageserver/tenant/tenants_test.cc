// Goal: pageserver startup removes only the leftovers of unfinished creations. A missing file is named in the error,
// and affects only the timeline or tenant that it belongs to.
// Method: move files away between two runs, and then move them back.

#include <gtest/gtest.h>

#include <fstream>

#include "common/io/durable_file.h"
#include "pageserver/tenant/tenants.h"
#include "pageserver/testing/test_timeline.h"
#include "common/object_store/memory_store.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;

// Places the handmade timeline, with one page in a layer file, where Tenants loads it.
class Loading : public TestTimeline {
 protected:
  void SetUp() override {
    TestTimeline::SetUp();
    ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
    ingest(full_page(kRel, 0, 7));
    at_ = ingest(commit(1001));
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    timeline_.reset();
    fs::create_directories(tenant() / "timelines");
    std::ofstream(tenant() / "tenant") << "helium tenant 1\n";
    fs::rename(dir_ / "root", timeline());
    open();
    ASSERT_TRUE(tenants_->create_tenant(other_).has_value());
  }
  void TearDown() override {
    tenants_.reset();
    TestTimeline::TearDown();
  }
  void open(std::shared_ptr<ObjectStore> store = nullptr) {
    tenants_.reset();
    TenantsOptions options;
    options.object_store = std::move(store);
    options.data_dir = dir_ / "ps";
    options.timeline = TestTimeline::options();
    auto tenants = Tenants::open(options);
    ASSERT_TRUE(tenants.has_value()) << tenants.error().message;
    tenants_ = std::move(*tenants);
  }
  fs::path root() const { return dir_ / "ps" / "tenants"; }
  fs::path tenant() const { return root() / to_string(root_id_.tenant); }
  fs::path timeline() const { return tenant() / "timelines" / to_string(root_id_.timeline); }
  std::set<std::string> all_files() const {
    std::set<std::string> all;
    for (const auto& entry : fs::recursive_directory_iterator(tenant())) all.insert(entry.path().string());
    return all;
  }
  std::string tenant_error(const TenantId& id) const {
    const auto tenant = tenants_->tenant(id);
    return tenant ? (*tenant)->broken_reason() : "not there";
  }
  // Moves a file away and restarts. Expects that nothing else is removed, and that the timeline is broken because of
  // that file.
  void expect_missing(const fs::path& file) {
    tenants_.reset();
    const fs::path away = dir_ / "away";
    fs::rename(file, away);
    const std::set<std::string> before = all_files();
    open();
    EXPECT_EQ(all_files(), before);
    const auto found = tenants_->find(root_id_);
    ASSERT_FALSE(found.has_value());
    EXPECT_EQ(found.error().code, ErrorCode::kCorrupt);
    EXPECT_NE(found.error().message.find(file.string()), std::string::npos) << found.error().message;
    EXPECT_EQ(tenant_error(other_), "") << "other tenants must not be affected";
    const auto again = tenants_->create_timeline(root_id_.tenant, {.id = root_id_.timeline});
    EXPECT_FALSE(again.has_value()) << "a new timeline must not replace the damaged one";
    EXPECT_FALSE(tenants_->create_tenant(root_id_.tenant).has_value());
    EXPECT_EQ(all_files(), before);
    tenants_.reset();
    fs::rename(away, file);
    open();
    const auto back = tenants_->find(root_id_);
    ASSERT_TRUE(back.has_value()) << back.error().message;
    const auto page = (*back)->reader().get_rel_page(kRel, 0, at_);
    ASSERT_TRUE(page.has_value()) << page.error().message;
    EXPECT_EQ(static_cast<int>(page->view().back()), 7);
  }

  const TenantId other_ = random_id<TenantId>();
  Lsn at_;
  std::unique_ptr<Tenants> tenants_;
};

TEST_F(Loading, AMissingIndexIsNamedAndTheLayersStay) {
  expect_missing(timeline() / "index");
  EXPECT_EQ(tenants_->list_timelines(root_id_.tenant)->size(), 1u);
}

TEST_F(Loading, NoTenantWaitsForTheAttachOfAnother) {
  std::array<std::atomic<bool>, 2> has_begun{};
  std::atomic<bool> gave_up{false};
  const auto store = std::make_shared<MemoryStore>();
  const auto wait_for_both = [&] {
    for (int i = 0; !(has_begun[0] && has_begun[1]) && !gave_up; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
      if (i == 6000) gave_up = true;
    }
  };
  store->before = [&](MemoryStore::Operation, std::string_view key) {
    if (key.contains(to_string(other_)))
      has_begun[0] = true;
    else if (key.contains(to_string(root_id_.tenant)))
      has_begun[1] = true;
    else
      return Status();
    wait_for_both();
    return Status();
  };
  open(store);
  wait_for_both();
  tenants_.reset();
  EXPECT_FALSE(gave_up);
}

TEST_F(Loading, ManyTenantsAreLoadedByTheirFirstUse) {
  tenants_.reset();
  for (size_t i = 0; i < Tenants::kLoadedAtStartMax; ++i)
    fs::copy(root() / to_string(other_), root() / to_string(random_id<TenantId>()), fs::copy_options::recursive);
  expect_missing(timeline() / "index");
  EXPECT_EQ(tenants_->create_tenant(other_).error().code, ErrorCode::kExists);
  open();
  ASSERT_TRUE(tenants_->delete_tenant(other_));
  while (tenants_->load_next()) {
  }
  EXPECT_EQ(tenants_->tenants().size(), Tenants::kLoadedAtStartMax + 1);
  EXPECT_EQ(tenant_error(other_), "not there");

  ShardId position;
  std::set<ShardId> visited;
  for (int round = 0; round < 2; ++round)
    for (const ShardId& id : tenants_->next_in_rotation(position, Tenants::kLoadedAtStartMax)) visited.insert(id);
  EXPECT_EQ(visited.size(), tenants_->count());
}

TEST_F(Loading, AMissingTenantFileIsNamedAndAllTimelinesStay) {
  expect_missing(tenant() / "tenant");
  EXPECT_EQ(tenant_error(root_id_.tenant), "");
}

TEST_F(Loading, AMissingTimelinesDirectoryIsReported) { expect_missing(tenant() / "timelines"); }

TEST_F(Loading, ATenantOfALaterVersionIsLeftAlone) {
  tenants_.reset();
  std::ofstream(tenant() / "tenant") << "helium tenant 2\n";
  const std::set<std::string> before = all_files();
  open();
  EXPECT_NE(tenant_error(root_id_.tenant).find("tenant"), std::string::npos);
  EXPECT_EQ(tenants_->list_timelines(root_id_.tenant)->size(), 1u) << "the timeline must still be listed, as broken";
  EXPECT_EQ(all_files(), before);
}

TEST_F(Loading, OnlyWhatACreationDidNotFinishIsRemoved) {
  tenants_.reset();
  const fs::path half_timeline = tenant() / "timelines" / (to_string(random_id<TimelineId>()) + ".partial");
  const fs::path half_tenant = root() / (to_string(random_id<TenantId>()) + ".partial");
  fs::create_directories(half_timeline / "layers");
  fs::create_directories(half_tenant / "timelines");
  const fs::path foreign[] = {root() / "notes", root() / "mine.partial", tenant() / "timelines" / "old.partial",
                              tenant() / "timelines" / "copy-of-index"};
  for (const fs::path& dir : foreign) {
    fs::create_directories(dir);
    std::ofstream(dir / "file") << "x";
  }
  open();
  EXPECT_FALSE(fs::exists(half_timeline));
  EXPECT_FALSE(fs::exists(half_tenant));
  for (const fs::path& dir : foreign) EXPECT_TRUE(fs::exists(dir / "file")) << dir;
  EXPECT_TRUE(tenants_->find(root_id_).has_value());
}

TEST_F(Loading, ACreationThatFailsLeavesNothingAndTouchesNothing) {
  const TimelineId branch = random_id<TimelineId>();
  const fs::path dir = tenant() / "timelines" / to_string(branch);
  fs::create_directories(dir);  // The directory appears while the pageserver is running.
  std::ofstream(dir / "file") << "x";
  EXPECT_FALSE(
      tenants_->create_timeline(root_id_.tenant, {.id = branch, .ancestor_id = root_id_.timeline}).has_value());
  EXPECT_TRUE(fs::exists(dir / "file"));
  EXPECT_FALSE(fs::exists(dir.string() + ".partial"));
  fs::remove_all(dir);
  ASSERT_TRUE(tenants_->create_timeline(root_id_.tenant, {.id = branch, .ancestor_id = root_id_.timeline}).has_value());
  EXPECT_FALSE(fs::exists(dir.string() + ".partial"));
  open();
  EXPECT_TRUE(tenants_->find({root_id_.tenant, branch}).has_value());
}

}  // namespace
}  // namespace helium::pageserver
