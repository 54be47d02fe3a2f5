#include "control/clients/safekeeper_listing.h"

#include <gtest/gtest.h>

#include <fstream>
#include <nlohmann/json.hpp>

#include "common/base/testing/source_dir.h"

namespace helium::clients {
namespace {

TEST(SafekeeperListing, AMemberThatIsStillFillingAfterItsChangeIsDamaged) {
  nlohmann::json response;
  std::ifstream(source_path("tests/compat/timeline_listing_v2.txt")) >> response;
  for (const bool is_joint : {true, false}) {
    response["timelines"][0].update({{"filling", true}, {"is_joint", is_joint}});
    SafekeeperListing listing;
    ASSERT_TRUE(listing.apply(response));
    EXPECT_EQ(listing.timelines.begin()->second.copy.state,
              is_joint ? WalCopy::State::kNotReady : WalCopy::State::kDamaged);
  }
}

TEST(SafekeeperListing, FollowsTheGoldenResponses) {
  std::ifstream golden(source_path("tests/compat/timeline_listing_v2.txt"));
  nlohmann::json complete, changes;
  golden >> complete >> changes;
  const auto id = [](char digit) {
    return TenantTimelineId{*parse_tenant_id(std::string(32, '1')), *parse_timeline_id(std::string(32, digit))};
  };
  SafekeeperListing listing;
  ASSERT_TRUE(listing.apply(complete));
  const SafekeeperListing::Entry active = listing.timelines.at(id('2'));
  EXPECT_EQ(std::tuple(active.copy.state, active.copy.log_term, active.generation, active.is_joint),
            std::tuple(WalCopy::State::kPresent, 4u, 2u, true));
  EXPECT_EQ(std::tuple(active.copy.flush_lsn, active.copy.commit_lsn, active.remote_consistent_lsn),
            std::tuple(Lsn(0x3000), Lsn(0x2000), Lsn(0x1000)));
  EXPECT_EQ(listing.timelines.at(id('3')).copy.state, WalCopy::State::kDamaged);
  EXPECT_EQ(listing.timelines.at(id('4')).copy.state, WalCopy::State::kNotReady);

  listing.changed.clear();
  complete["timelines"][2]["timeline_id"] = "invalid";
  EXPECT_FALSE(listing.apply(complete));
  ASSERT_TRUE(listing.apply(changes));
  EXPECT_EQ(listing.changed, std::set{id('3')});
  EXPECT_EQ(listing.timelines.size(), 2u);
  EXPECT_TRUE(listing.cursor.ends_with("-8"));

  changes["is_complete"] = true;
  ASSERT_TRUE(listing.apply(changes));
  EXPECT_TRUE(listing.changed.contains(id('2')) && !listing.timelines.contains(id('2')));
}

}  // namespace
}  // namespace helium::clients
