// Goal: one process loads what another stored, a change writes only its own rows, other formats are refused, and
// damage is reported.
#include "control/store/state_store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <random>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "control/store/cluster.h"

namespace helium::state {
namespace {

class StateTest : public testing::Test {
 protected:
  StateTest() {
    std::string pattern = std::filesystem::temp_directory_path() / "helium state XXXXXX";
    dir_ = mkdtemp(pattern.data());
    ::setenv("HELIUM_REPO_DIR", dir_.c_str(), 1);
  }
  ~StateTest() override {
    Cluster::on_change = nullptr;
    ::unsetenv("HELIUM_REPO_DIR");
    std::filesystem::remove_all(dir_);
  }

  static TimelineConfig full_timeline() {
    return {random_id<TimelineId>(),
            "a 'name'",
            random_id<TimelineId>(),
            Lsn(1ull << 40),
            17,
            "73",
            2,
            {1, 2, 4},
            {4},
            PendingCreation{false, Lsn(8), true},
            "parent",
            {"br-x", "label", 1, 2, 3, 4, {5, 6}, true, true, true, true, "{}", "br-y"},
            true};
  }
  static Cluster stored_cluster() {
    Cluster cluster = *Cluster::locate();
    cluster.config.tenants = {
        {random_id<TenantId>(),
         {full_timeline(), {.id = random_id<TimelineId>(), .creation = PendingCreation()}, full_timeline()},
         {{1, 1, {2, 3}, 7}, {1, {}, {4}, 8}},
         {5, 2, {0, 4}, SplitPhase::kSwitching},
         {"name", 1, 2, {3, 0}, true, "br-x", false, {.org_id = "org-x"}}}};
    cluster.config.default_tenant = cluster.config.tenants[0].id;
    cluster.config.deletions.assign(2, {random_id<TenantId>(), random_id<TimelineId>()});
    EXPECT_TRUE(cluster.store());
    return cluster;
  }
  std::string error_after(const std::string& sql) {
    Sqlite db;
    EXPECT_TRUE(db.open(dir_ / "control.db", false) && db.run(sql));
    const Result<Cluster> opened = Cluster::open();
    return opened ? "" : opened.error().message;
  }

  std::filesystem::path dir_;
};

TEST_F(StateTest, EachChangeWritesOneRowAndReachesOthersInOrder) {
  Cluster writer = stored_cluster(), reader = Cluster::open().value();
  static size_t rows;
  Cluster::on_change = [](const Cluster&, const StateChanges& changes) {
    rows = changes.tenants.size() + changes.timelines.size();
  };
  TenantConfig& tenant = writer.config.tenants[0];
  for (const auto& change : std::initializer_list<std::function<void()>>{
           [&] { tenant.timelines[0].creation.reset(); }, [&] { tenant.timelines.push_back(full_timeline()); },
           [&] { tenant.timelines.erase(1); }, [&] { tenant.shards[1].left_at.clear(); }}) {
    change();
    ASSERT_TRUE(writer.store());
    EXPECT_EQ(rows, 1u);
    EXPECT_FALSE(reader.store()) << "a write must fail if the writer has not read the latest change";
    ASSERT_TRUE(reader.load());
    EXPECT_EQ(reader.config, writer.config);
    EXPECT_EQ(Cluster::open()->config, writer.config);
  }
}

TEST_F(StateTest, IncrementalLoadEqualsFullLoad) {
  stored_cluster();
  std::array clusters{Cluster::open().value(), Cluster::open().value(), Cluster::open().value()};
  std::mt19937 random(1);
  const auto change = [&](ClusterConfig& config) {
    SharedList<TimelineConfig>& timelines = config.tenants[random() % config.tenants.size()].timelines;
    switch (const size_t some = random() % timelines.size(); random() % 8) {
      case 0: config.tenants.push_back({random_id<TenantId>(), {full_timeline()}}); break;
      case 1: ++config.tenants.back().project.updated_at; break;
      case 2:
        while (timelines.size() > std::max<size_t>(some, 1)) timelines.erase(timelines.size() - 1);
        break;
      case 3:
      case 4: timelines.push_back(full_timeline()); break;
      default: ++timelines[some].generation;
    }
    return random() % 4 == 0 ? Status(fail(ErrorCode::kInvalid, "refused half way")) : Status();
  };
  for (int step = 0; step < 150; ++step) {
    Cluster& one = clusters[random() % clusters.size()];
    if (random() % 3 == 0) {
      ASSERT_TRUE(one.refresh());
      const TenantId id = one.config.tenants[random() % one.config.tenants.size()].id;
      const auto change_one = [&](ClusterConfig& config) {
        config.find_tenant(id)->timelines.push_back(full_timeline());
        return random() % 4 == 0 ? Status(fail(ErrorCode::kInvalid, "refused half way")) : Status();
      };
      if (one.update(id, change_one)) {
        ASSERT_EQ(one.config, Cluster::open()->config) << step;
      }
    } else if (random() % 4 > 0) {
      (void)one.update(change);
    } else {
      const ClusterLock lock = one.take_lock().value();
      ASSERT_TRUE(one.load() && (!change(one.config) || one.store()));
      (void)change(one.config);  // This change is never stored.
    }
    Cluster& other = clusters[random() % clusters.size()];
    ASSERT_TRUE(other.refresh());
    ASSERT_EQ(other.config, Cluster::open()->config) << step;
  }
}

TEST_F(StateTest, DocumentsAreCommittedAtomicallyAndDeletedWithTheirTenant) {
  Cluster cluster = stored_cluster();
  const TenantId tenant = cluster.config.tenants[0].id;
  cluster.stage({"note", "dropped", "", "1"});
  ASSERT_TRUE(cluster.load());
  cluster.stage({"note", "kept", to_string(tenant), "2"});
  ASSERT_TRUE(cluster.store());
  EXPECT_FALSE(cluster.state().find("note", "dropped"));
  EXPECT_EQ(cluster.state().find("note", "kept").value().body, "2");
  cluster.config.remove_tenant(tenant);
  ASSERT_TRUE(cluster.store());
  EXPECT_FALSE(cluster.state().find("note", "kept"));
}

TEST_F(StateTest, AnUnrelatedCommitIsNoConflict) {
  Cluster cluster = stored_cluster();
  ASSERT_TRUE(Cluster::open()->state().put({{"note", "a", "", "1"}}));
  cluster.config.tenants[0].project.name = "any \xff bytes\n100%";
  ASSERT_TRUE(cluster.store());
  EXPECT_EQ(Cluster::open()->config, cluster.config);
}

TEST_F(StateTest, ConfigJsonIsDerivedAndItsEditsAreImported) {
  Cluster cluster = stored_cluster();
  const std::filesystem::path file = dir_ / "config.json";
  const std::string first = read_text_file(file).value();
  const auto port_without_the_file = [&] {
    std::filesystem::remove(file);
    return Cluster::open().value().config.endpoint_port;
  };
  // The commit succeeds but the file cannot be written, as after a crash. The old file must not count as an edit.
  std::filesystem::create_directory(dir_ / "config.json.tmp");
  cluster.config.endpoint_port = 1000;
  EXPECT_FALSE(cluster.store());
  std::filesystem::remove(dir_ / "config.json.tmp");
  EXPECT_EQ(Cluster::open()->config.endpoint_port, 1000);
  EXPECT_EQ(decode_config(read_text_file(file).value())->endpoint_port, 1000);
  // Now the same content is an edit.
  ASSERT_TRUE(write_durable(file, as_bytes(first)));
  EXPECT_EQ(Cluster::open()->config.endpoint_port, ClusterConfig().endpoint_port);
  EXPECT_EQ(port_without_the_file(), ClusterConfig().endpoint_port);
  EXPECT_EQ(read_text_file(file).value(), first);
  // A damaged file is reported, and does not replace the stored configuration.
  ASSERT_TRUE(write_durable(file, as_bytes(first.substr(0, 50))));
  EXPECT_FALSE(Cluster::open());
  EXPECT_EQ(port_without_the_file(), ClusterConfig().endpoint_port);
}

TEST_F(StateTest, TheGoldenDocumentsAreRead) {
  const RecordChanges golden =
      decode_changes(read_text_file(source_path("tests/compat/control_db_v2.json")).value()).value();
  ASSERT_TRUE(create_control_db(dir_ / "control.db", {golden}));
  StateStore store;
  ASSERT_TRUE(store.open(dir_ / "control.db", false));
  EXPECT_EQ(store.records().load_all().value(), golden);
  ClusterConfig config;
  ASSERT_TRUE(store.load(config));
  ASSERT_EQ(config.tenants.size(), 1u);
  EXPECT_EQ(config.default_tenant, config.tenants[0].id);
  EXPECT_EQ(config.deletions.size(), 1u);
  EXPECT_EQ(config.tenants[0].project.name, "100% caf\u00e9");
  ASSERT_EQ(config.tenants[0].timelines.size(), 2u);
  const TimelineConfig& child = config.tenants[0].timelines[1];
  EXPECT_EQ(child.ancestor_id, config.tenants[0].timelines[0].id);
  EXPECT_EQ(child.members, (std::vector<uint64_t>{1, 2, 4}));
  EXPECT_EQ(child.creation, (PendingCreation{std::nullopt, Lsn(0x2000028), true}));
  EXPECT_EQ(child.branch.deleted, (Instant{1700000009000, 12}));
  EXPECT_EQ(store.find_branch("br-dev")->timeline, child.id);
  EXPECT_EQ(store.find("api_key", "digest")->number, 7);
}

TEST_F(StateTest, DamagedOrMissingDatabaseIsAnError) {
  stored_cluster();
  EXPECT_THAT(error_after("UPDATE documents SET body = replace(body, 'pageserver 1', 'pageserver 3')"),
              testing::HasSubstr("no pageserver 3"));
  EXPECT_THAT(error_after("UPDATE documents SET body = replace(body, 'members 1 2', 'members 1 x')"),
              testing::HasSubstr("members"));
  EXPECT_THAT(error_after("PRAGMA user_version = 1"), testing::HasSubstr("too old"));
  EXPECT_THAT(error_after("PRAGMA user_version = 99"), testing::HasSubstr("too new"));
  std::filesystem::remove(dir_ / "control.db");
  EXPECT_FALSE(Cluster::open());
}

}  // namespace
}  // namespace helium::state
