// Goal: a configuration survives encoding and decoding, and damaged input gives an error instead of a crash.

#include "common/state/config.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/state/settings/settings.h"

namespace helium::state {
namespace {

using testing::HasSubstr;

ClusterConfig sample() {
  ClusterConfig config;
  config.safekeepers = make_safekeepers(3, 5454, 7676);
  config.cluster_id = new_cluster_id();
  config.pg_distrib_dir = "/opt/pg with blank";
  config.check_redo = config.auth = config.pgpass = true;
  config.object_store = "/mnt/wal store";
  config.s3 = {"https://s3.example.com", "north-1", "/etc/keys", "/etc/ca.pem"};
  config.keep_wal_mb = 0;
  config.evict_idle_after = 60;
  config.wal_upload_interval = 5;
  config.safekeepers[1].advertised = {"storage.example", 15455, 17677};
  config.storage_broker.advertised = {"10.0.0.7", 1};
  config.pageservers.push_back({3, 64002, 9900, HostPort{"10.0.0.8", 2}, "10GB", "2GB"});
  config.last_pageserver_id = 4;
  TenantConfig tenant{random_id<TenantId>(), {}, {{3, 3, {1}}}};
  TimelineConfig main{random_id<TimelineId>(), "main", std::nullopt, Lsn(0x16B5A50), 15,
                      "7300000000000000001",   1,      {1, 2, 3},    {1, 3}};
  TimelineConfig branch = main;
  branch.id = random_id<TimelineId>();
  branch.branch_name = "dev";
  branch.ancestor_id = main.id;
  branch.members.clear();
  branch.confirmed_by.clear();
  branch.creation = PendingCreation{true, Lsn(0x16B5A50), true};
  tenant.timelines = {main, branch};
  config.default_tenant = tenant.id;
  config.tenants = {tenant};
  return config;
}

TEST(Config, RoundTrip) {
  ClusterConfig config = sample();
  config.remove_tenant(config.tenants[0].id);  // Tenants are stored in control.db.
  config.control = {.listen = {1, 2, "0.0.0.0", true},
                    .projects_max = 4,
                    .branches_max = 5,
                    .endpoints_max = 6,
                    .recovery_seconds = 3};
  config.proxy = {.listen = {7, 8}, .domain = "db.example", .tls_cert = "/cert", .tls_key = "/key"};
  const Result<ClusterConfig> decoded = decode_config(encode_config(config));
  ASSERT_TRUE(decoded) << decoded.error().message;
  EXPECT_EQ(*decoded, config);
}

TEST(Config, AnOlderFormatIsRefusedAndIsNotDamage) {
  for (const char* text : {R"({"format_version": 1})", R"({"format_version": 2})"}) {
    const Result<ClusterConfig> decoded = decode_config(text);
    ASSERT_FALSE(decoded);
    EXPECT_EQ(decoded.error().code, ErrorCode::kUnsupportedVersion);
    EXPECT_THAT(decoded.error().message, testing::HasSubstr("too old"));
  }
}

TEST(Config, NewPageserverGetsANewIdAndHasTheFewestTenants) {
  ClusterConfig config = sample();
  EXPECT_FALSE(config.add_pageserver({.memory_budget = "0"}));
  ASSERT_TRUE(config.add_pageserver({}));
  EXPECT_THAT(config.pageservers_by_shard_count(), testing::ElementsAre(1, 5, 3));
}

TEST(Config, SupersededMovesRecordEveryPageserverExceptTheOwner) {
  ShardConfig shard;
  shard.begin_move(2);
  shard.begin_move(3);
  shard.finish_move();
  EXPECT_THAT(shard.left_at, testing::ElementsAre(1, 2));
  for (int repeated = 0; repeated < 2; ++repeated) {
    shard.begin_move(1);
    shard.finish_move();
    EXPECT_EQ(shard.pageserver, 1u);
    EXPECT_THAT(shard.left_at, testing::ElementsAre(2, 3));
  }
}

TEST(Config, APortOfTheClusterHasAName) {
  EXPECT_EQ(port_owner(sample(), 7677), "safekeeper 2's HTTP");
  EXPECT_EQ(port_owner(sample(), 7470), "the storage broker");
  const ClusterConfig defaults = sample();
  // Linux gives these ports to outgoing connections.
  for (uint16_t port = 32768; port <= 60999; ++port)
    ASSERT_EQ(port_owner(defaults, port), port_owner(defaults, 1)) << port;
  EXPECT_EQ(port_owner(sample(), 1), std::nullopt);
}

TEST(Config, EveryTruncationIsAnError) {
  const std::string text = encode_config(sample());
  for (size_t size = 0; size + 2 < text.size(); ++size) {
    EXPECT_FALSE(decode_config(std::string_view(text).substr(0, size))) << size;
  }
}

TEST(Config, ANewerFormatIsNamed) {
  const Result<ClusterConfig> decoded = decode_config(R"({"format_version": 99})");
  ASSERT_FALSE(decoded);
  EXPECT_EQ(decoded.error().code, ErrorCode::kUnsupportedVersion);
}

TEST(Config, AFileThatIsNewerThanTheStoredOneIsNoEdit) {
  const ClusterConfig stored = sample();
  ClusterConfig later = stored;
  ASSERT_TRUE(later.add_pageserver({.port = 1, .http_port = 2}));
  EXPECT_FALSE(check_config_edit(encode_config(stored), encode_config(later)));
  ++later.revision;
  EXPECT_TRUE(check_config_edit(encode_config(stored), encode_config(later)));
}

TEST(Config, WrongTypesAreErrors) {
  EXPECT_FALSE(decode_config(R"({"format_version": "one"})"));
  EXPECT_FALSE(decode_config(R"({"format_version": 6, "cluster_id": "", "host": 5})"));
  EXPECT_FALSE(decode_config("[]"));
}

TEST(Config, TwoPartsOnOnePortAreRefusedByName) {
  ClusterConfig config = sample();
  EXPECT_TRUE(check_ports_differ(config));
  config.pageservers[0].http_port = 7677;
  const Status status = check_ports_differ(config);
  ASSERT_FALSE(status);
  EXPECT_THAT(status.error().message, HasSubstr("port 7677"));
  EXPECT_THAT(status.error().message, HasSubstr("safekeeper 2's HTTP"));
}

}  // namespace
}  // namespace helium::state
