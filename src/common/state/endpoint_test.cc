// Goal: a registration contains everything that an agent needs, and survives encoding and decoding.

#include <gtest/gtest.h>

#include "common/base/text/json.h"
#include "common/state/endpoint.h"

namespace helium::state {
namespace {

struct Sample {
  ClusterConfig config;
  TimelineConfig timeline;
  Endpoint endpoint;
};

Sample sample_endpoint() {
  Sample sample_endpoint;
  sample_endpoint.config.safekeepers = make_safekeepers(3, 5454, 7676);
  sample_endpoint.timeline.id = random_id<TimelineId>();
  sample_endpoint.timeline.branch_name = "dev";
  sample_endpoint.timeline.members = {1, 3};
  sample_endpoint.timeline.generation = 4;
  sample_endpoint.endpoint = {"main",
                              random_id<TenantId>(),
                              sample_endpoint.timeline.id,
                              "dev",
                              15,
                              55432,
                              55433,
                              {{"work_mem", "64MB"}, {"application_name", "it's \"quoted\" \\"}},
                              true,
                              false};
  return sample_endpoint;
}

TEST(Endpoint, RoundTrip) {
  const Sample s = sample_endpoint();
  const Result<Endpoint> decoded =
      decode_endpoint(encode_endpoint(s.endpoint, s.config, s.timeline, "/usr/lib/pg 15/bin"));
  ASSERT_TRUE(decoded) << decoded.error().message;
  EXPECT_EQ(*decoded, s.endpoint);
}

TEST(Endpoint, RegistrationNamesStorageAndOnlyTheTimelinesMembers) {
  const Sample s = sample_endpoint();
  const auto json = parse_json(encode_endpoint(s.endpoint, s.config, s.timeline, "/bin"));
  EXPECT_EQ(json["shard_routes"]["shards"][0]["pageservers"][0], "127.0.0.1:64000");
  EXPECT_EQ(json["generation"], 4);
  ASSERT_EQ(json["safekeepers"].size(), 2u);
  EXPECT_EQ(json["safekeepers"][1]["id"], 3);
  EXPECT_EQ(json["safekeepers"][1]["pg_port"], 5456);
  EXPECT_EQ(json["safekeepers"][1]["http_port"], 7678);
}

TEST(Endpoint, RegistrationHasTheAdvertisedAddresses) {
  Sample s = sample_endpoint();
  s.config.safekeepers[2].advertised = {"10.0.0.3", 1, 2};
  s.config.pageservers[0].advertised = {"10.0.0.9", 3};
  const auto json = parse_json(encode_endpoint(s.endpoint, s.config, s.timeline, "/bin"));
  EXPECT_EQ(json["shard_routes"]["shards"][0]["pageservers"][0], "10.0.0.9:3");
  EXPECT_EQ(json["safekeepers"][0]["host"], "127.0.0.1");
  EXPECT_EQ(json["safekeepers"][1]["host"], "10.0.0.3");
  EXPECT_EQ(json["safekeepers"][1]["pg_port"], 1);
  EXPECT_EQ(json["safekeepers"][1]["http_port"], 2);
}

TEST(Endpoint, RegistrationWithoutOptionalFieldsHasNoAutostartAndKeepsItsPorts) {
  const Sample s = sample_endpoint();
  auto json = parse_json(encode_endpoint(s.endpoint, s.config, s.timeline, "/bin"));
  json.erase("wanted");
  json.erase("ports");
  const Result<Endpoint> decoded = decode_endpoint(json.dump());
  ASSERT_TRUE(decoded);
  EXPECT_FALSE(decoded->autostart);
  EXPECT_TRUE(decoded->has_fixed_ports);
}

TEST(Endpoint, RegistrationNamesTheClusterOnlyWhereStorageKnowsIt) {
  const Sample s = sample_endpoint();
  EXPECT_FALSE(parse_json(encode_endpoint(s.endpoint, s.config, s.timeline, "/bin")).contains("cluster_id"));
  const auto json = parse_json(encode_endpoint(s.endpoint, s.config, s.timeline, "/bin", {"1111", "/one/.helium"}));
  EXPECT_EQ(json["cluster_id"], "1111");
  EXPECT_EQ(json["cluster_folder"], "/one/.helium");
}

TEST(Endpoint, DamageIsAnError) {
  const Sample s = sample_endpoint();
  const std::string text = encode_endpoint(s.endpoint, s.config, s.timeline, "/bin");
  for (size_t size = 0; size + 2 < text.size(); ++size)
    EXPECT_FALSE(decode_endpoint(std::string_view(text).substr(0, size)));
  EXPECT_FALSE(decode_endpoint(R"({"name": "x"})"));
  EXPECT_FALSE(decode_endpoint(R"({"name": 1, "tenant_id": "zz"})"));
}

}  // namespace
}  // namespace helium::state
