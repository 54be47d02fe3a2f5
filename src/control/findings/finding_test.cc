// Goal: each fault gives a finding that names its node and has a runbook entry, and webhooks hear of it once.

#include "control/findings/finding.h"

#include <gtest/gtest.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "control/findings/node_findings.h"
#include "control/findings/publisher.h"
#include "control/findings/zone_loss.h"

namespace helium::findings {
namespace {

using namespace std::chrono_literals;

TEST(Findings, EachKindHasARunbookEntryWithItsEffect) {
  const std::string runbook = read_text_file(source_path("docs/troubleshooting/findings.md")).value();
  for (const Kind& each : kKinds)
    EXPECT_TRUE(runbook.contains(fmt::format("### {}\n\n{}\n", each.id, each.effect))) << each.id;
}

struct ThreeNodeFindings : ::testing::Test {
  state::ClusterConfig config;
  controller::NodeOverview overview{.has_response = true, .has_leader = true};
  ZoneLossInput input{.computes = {{.name = "ep", .node = 2, .pg_version = 15, .platform = "icu 72"}}};

  ThreeNodeFindings() {
    config.nodes.clear();
    config.pageservers.clear();
    for (state::NodeId id = 1; id <= 3; ++id) {
      const std::string name = std::to_string(id);
      config.nodes.push_back({.id = id, .name = name, .zone = name, .roles = state::all_node_roles()});
      config.pageservers.push_back({.id = id, .node = id});
      overview.nodes.push_back({config.nodes.back(), "up"});
      overview.reports[id].daemons = {
          {"control", true}, {"safekeeper-" + name, true}, {"pageserver-" + name, true}, {"proxy", true}};
      input.nodes.push_back({.id = id, .zone = name, .platforms = {{15, "icu 72"}}});
    }
  }

  std::string zone_losses() const {
    Findings findings;
    add_zone_loss_findings(config, overview, input, findings);
    return nlohmann::json(findings.list).dump();
  }
};

TEST_F(ThreeNodeFindings, NameTheFaultyNode) {
  overview.reports[2].disk = {.free_bytes = 1, .total_bytes = 100};
  overview.reports[2].daemons[3].recent_starts = 9;
  overview.reports[3].expiring_certificates["ca.crt"] = -1;
  overview.reports[3].store_silent_seconds = 20;
  overview.reports[1].unreachable = overview.reports[2].unreachable = {"safekeeper-3"};
  Findings findings;
  add_node_findings(config, overview, false, findings);
  std::set<std::string> found;
  for (const Finding& each : findings.list)
    if (each.is_problem()) found.insert(each.id + " " + each.node);
  EXPECT_THAT(found, ::testing::ElementsAre("certificate_expired 3", "disk_full 2", "port_unreachable 3",
                                            "proxy_unavailable 2", "store_unreachable 3"));
}

TEST_F(ThreeNodeFindings, ExplainWhyAZoneCouldNotBeLost) {
  using ::testing::HasSubstr;
  input.nodes[0].platforms[15] = "icu 76";
  EXPECT_EQ(zone_losses(), "[]");
  input.free_units[3] = 1;
  input.needed_units["ep"] = 2;
  EXPECT_THAT(zone_losses(),
              HasSubstr("zone '2', endpoint ep could not move, because no other node has enough capacity"));
  input.nodes[2].platforms.clear();
  EXPECT_THAT(zone_losses(), HasSubstr("has PostgreSQL 15 with 'icu 72'"));
  overview.reports[2].store_silent_seconds = overview.reports[3].store_silent_seconds = 20;
  EXPECT_THAT(zone_losses(), HasSubstr("zone '1', only 0 of 3 nodes with the role pageserver"));
}

TEST(Announcements, IgnoreShortFindingsAndShortGaps) {
  Findings findings;
  findings.add("node_down", "");
  Announcements announcements;
  Announced announced;
  for (const auto& [second, is_present, is_announced] : {std::tuple(0, true, false),
                                                         {10, false, false},
                                                         {20, true, false},
                                                         {35, true, true},
                                                         {40, false, true},
                                                         {100, true, true},
                                                         {140, false, true},
                                                         {230, false, false}}) {
    announced = announcements.update(Announcements::Clock::time_point(second * 1s),
                                     is_present ? findings.list : std::vector<Finding>(), announced);
    EXPECT_EQ(!announced.empty(), is_announced) << second;
  }
}

}  // namespace
}  // namespace helium::findings
