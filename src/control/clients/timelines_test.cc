// Goal: a safekeeper that has confirmed a timeline never gets its creation again, whatever happens to other timelines.
// Method: a cluster directory, and a fake safekeeper that accepts some timelines and rejects others.

#include "control/clients/timelines.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <prometheus/registry.h>

#include <cstdlib>

#include "common/base/text/json.h"
#include "common/http/server.h"

namespace helium::clients {
namespace {

namespace fs = std::filesystem;
using testing::ElementsAre;

class TimelinesTest : public testing::Test {
 protected:
  TimelinesTest() {
    std::string pattern = (fs::temp_directory_path() / "helium cli test XXXXXX").string();
    dir_ = mkdtemp(pattern.data());
    ::setenv("HELIUM_REPO_DIR", dir_.c_str(), 1);
    safekeeper_.route("POST", "/v1/tenant/timeline", [this](const http::Request& request) {
      const std::string id = parse_json(request.body)["timeline_id"];
      received_.push_back(id);
      return id == refused_ ? http::error_response({ErrorCode::kInvalid, "another timeline"})
                            : http::Response{.body = "{}"};
    });
  }
  ~TimelinesTest() override {
    ::unsetenv("HELIUM_REPO_DIR");
    fs::remove_all(dir_);
  }

  // Creates a cluster in which safekeeper 3 has not confirmed any timeline.
  state::Cluster make_cluster(int count) {
    state::Cluster cluster = *state::Cluster::locate();
    cluster.config.safekeepers = state::make_safekeepers(3, 5454, 7676);
    cluster.config.safekeepers[2].http_port = safekeeper_.port();
    state::TenantConfig tenant{random_id<TenantId>(), {}};
    for (int i = 0; i < count; ++i) {
      tenant.timelines.push_back({random_id<TimelineId>(),
                                  "b" + std::to_string(i),
                                  std::nullopt,
                                  Lsn(0x16B5A50),
                                  15,
                                  "1",
                                  1,
                                  {1, 2, 3},
                                  {1, 2},
                                  {}});
    }
    cluster.config.tenants = {tenant};
    EXPECT_TRUE(cluster.store());
    return cluster;
  }

  fs::path dir_;
  http::Server safekeeper_{std::make_shared<prometheus::Registry>()};
  std::vector<std::string> received_;  // Written by the server's thread while the test waits for the response.
  std::string refused_;
};

TEST_F(TimelinesTest, ConfirmationIsStoredEvenIfAnotherTimelineFails) {
  ASSERT_TRUE(safekeeper_.start({"127.0.0.1", 0}));
  state::Cluster cluster = make_cluster(3);
  std::vector<std::string> ids;
  for (const state::TimelineConfig& timeline : cluster.config.tenants[0].timelines)
    ids.push_back(to_string(timeline.id));
  refused_ = ids[1];
  EXPECT_FALSE(create_missed_timelines(cluster, 3));
  EXPECT_EQ(received_, ids);
  // A confirmed timeline is not sent again. If the safekeeper had lost its disk, it would recreate the timeline empty
  // and vote.
  received_.clear();
  ASSERT_TRUE(cluster.load());
  EXPECT_FALSE(create_missed_timelines(cluster, 3));
  EXPECT_THAT(received_, ElementsAre(ids[1]));
}

}  // namespace
}  // namespace helium::clients
