// Goal: a failed read of the endpoints is not mistaken for an empty list. Method: rename a table of control.db through
// a second connection.
#include "control/core/endpoints/routes.h"

#include <gtest/gtest.h>

#include "common/wire/route.h"
#include "control/store/endpoint_records.h"

namespace helium::control {
namespace {

class RoutesTest : public testing::Test {
 protected:
  RoutesTest() {
    std::string pattern = std::filesystem::temp_directory_path() / "helium routes XXXXXX";
    dir_ = mkdtemp(pattern.data());
    ::setenv("HELIUM_REPO_DIR", dir_.c_str(), 1);
  }
  ~RoutesTest() override {
    ::unsetenv("HELIUM_REPO_DIR");
    std::filesystem::remove_all(dir_);
  }

  std::filesystem::path dir_;
};

TEST_F(RoutesTest, ARouteIsRemovedWhileItsEndpointCannotBeRead) {
  const TenantTimelineId id{random_id<TenantId>(), random_id<TimelineId>()};
  const state::TimelineConfig timeline{
      .id = id.timeline, .branch_name = "main", .pg_version = 17, .branch = {.id = "br-x"}};
  state::Cluster cluster = state::Cluster::locate().value();
  cluster.config.tenants = {{.id = id.tenant, .timelines = {timeline}}};
  ASSERT_TRUE(cluster.store());
  Endpoint endpoint{.name = "main", .tenant = id.tenant};
  endpoint.set_branch(timeline);
  ASSERT_TRUE(cluster.state().put({endpoint_document(endpoint)}));
  ASSERT_TRUE(publish_all_routes(cluster));
  const std::filesystem::path route = cluster.dir() / wire::kRoutesDir / (endpoint.id() + ".json");
  ASSERT_TRUE(std::filesystem::exists(route));

  state::Sqlite db;
  ASSERT_TRUE(db.open(dir_ / "control.db", false) && db.run("ALTER TABLE labels RENAME TO hidden"));
  EXPECT_FALSE(publish_routes(cluster, id));
  EXPECT_FALSE(std::filesystem::exists(route));
  EXPECT_TRUE(take_failed_route_reads());

  ASSERT_TRUE(db.run("ALTER TABLE hidden RENAME TO labels"));
  EXPECT_TRUE(publish_routes(cluster, id));
  EXPECT_TRUE(std::filesystem::exists(route));
}

}  // namespace
}  // namespace helium::control
