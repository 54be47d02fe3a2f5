#include "diff/identities/identities.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/base/text/json.h"

namespace helium::diff {
namespace {

TEST(Identities, AnAddressThatIsNotListedStaysOnlyIfItsOidIsShared) {
  const Identities identities{.shared_below = 20, .listed = {{"10:3", "10:4"}, {"11", "26"}, {"21", "25"}}};
  EXPECT_EQ(identities.find("11:2"), Identities::kAbsent);
  EXPECT_EQ(identities.find("10:2"), "10:2");
  EXPECT_EQ(identities.find("10:3"), "10:4");
  EXPECT_EQ(identities.find("20"), Identities::kAbsent);
  EXPECT_EQ(identities.find("21"), "25");
}

TEST(Identities, AnObjectOfTheMiddleStateAloneIsNotComposed) {
  const Identities first{.shared_below = 20, .listed = {{"10:3", Identities::kNew}, {"21", "22"}}};
  const Identities second{.shared_below = 15, .listed = {{"10:3", "10:4"}, {"17", "30"}, {"23", "31"}}};
  EXPECT_EQ(compose(first, second),
            (Identities{15, {{"10:3", Identities::kNew}, {"17", "30"}, {"21", Identities::kAbsent}}}));
}

// Rows of helium.merges have this text.
TEST(Identities, TheStoredFormIsStable) {
  const nlohmann::json stored = parse_json(R"({
      "source_to_target": {"shared_below": 20, "listed": {"21": "25"}},
      "base_to_source": {"shared_below": 20, "listed": {"10:2": ""}}, "retained": {"10:2": "10:3"}})");
  const MergedIdentities identities = stored;
  EXPECT_EQ(identities.source_to_target.find("21"), "25");
  EXPECT_EQ(nlohmann::json(identities), stored);
  for (const char* field : {"/source_to_target/shared_below", "/base_to_source/listed/10:2", "/retained"}) {
    nlohmann::json damaged = stored;
    damaged[nlohmann::json::json_pointer(field)] = -1;
    EXPECT_THROW(damaged.get<MergedIdentities>(), nlohmann::json::exception) << field;
  }
}

}  // namespace
}  // namespace helium::diff
