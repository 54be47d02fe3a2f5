// Goal: a program keeps the fields that a later release has stored. Method: add fields to a record's text, let the
// program change the record, and read the new text.
#include "common/state/unknown_fields.h"

#include <gtest/gtest.h>

#include "common/base/text/json.h"
#include "control/store/sqlite/state_columns.h"

namespace helium::state {
namespace {

TEST(UnknownFields, StayInTheConfigurationOfAClusterWithNodes) {
  ClusterConfig config{.pageservers = {{.advertised = HostPort{"a", 1}}}, .nodes = {}};
  for (const NodeId id : {1, 2, 3}) config.nodes.push_back({.id = id, .roles = all_node_roles(), .is_excluded = true});
  EXPECT_EQ(decode_config(encode_config(config)).value().unknown_fields, "");
  nlohmann::json later = parse_json(encode_config(config));
  later["new"] = {1, 2};
  later["proxy"]["listen"]["new"] = "x";
  later["nodes"][0]["rack"] = "first";
  later["nodes"][2]["rack"] = "third";

  config = decode_config(later.dump()).value();
  config.nodes.erase(config.nodes.begin());
  config.nodes[1].is_excluded = false;
  later["nodes"].erase(0);
  later["nodes"][1].erase("excluded");
  EXPECT_EQ(parse_json(encode_config(config)), later);
}

TEST(UnknownFields, StayInTenantsAndTimelines) {
  TimelineConfig timeline = decode_columns<TimelineConfig>("is_closed 1\nshards 4 8\npg_version 17\n").value();
  timeline.branch.is_closed = false;
  EXPECT_EQ(encode_columns(timeline), "pg_version 17\nshards 4 8\n");
  EXPECT_EQ(encode_columns(decode_columns<TenantConfig>("shards 4\n").value()), "pageserver 1\nshards 4\n");
}

}  // namespace
}  // namespace helium::state
