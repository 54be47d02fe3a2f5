// Goal: nodes and leaders of different releases understand each other's orders and replies.
// Method: read the golden file, and check that writing each message again keeps all its fields.

#include "node/endpoints/compute_messages.h"

#include <gtest/gtest.h>

#include <fstream>
#include <string>

#include "common/base/testing/source_dir.h"
#include "common/base/text/json.h"
#include "node/daemons/node_messages.h"

namespace helium::node {
namespace {

void expect_has_fields_of(const std::string& written, const std::string& golden) {
  const nlohmann::json fields = parse_json(written), expected = parse_json(golden);
  for (const auto& each : expected.items()) EXPECT_EQ(fields.at(each.key()), each.value()) << golden;
}

TEST(ComputeMessages, TheGoldenMessagesAreReadAndWritten) {
  using enum ComputeAction;
  std::ifstream golden(source_path("tests/compat/compute_orders_v1.txt"));
  std::string line;
  for (const ComputeAction action : {kList, kStart, kUpdate, kWait, kFind, kState, kCall, kRead, kStop, kEnd}) {
    ASSERT_TRUE(std::getline(golden, line));
    const Result<ComputeOrder> order = decode_message<ComputeOrder>(line);
    ASSERT_TRUE(order) << line;
    EXPECT_TRUE(order->action == action) << line;
    expect_has_fields_of(encode_message(*order), line);
  }
  for (const bool is_error : {false, true}) {
    ASSERT_TRUE(std::getline(golden, line));
    const std::string data = is_error ? "" : std::string("\n\0\xff", 3);
    const Result<ComputeReply> reply = decode_compute_reply(line + "\n" + data);
    EXPECT_NE(reply.has_value(), is_error);
    const std::string written = encode_compute_reply(reply);
    expect_has_fields_of(written.substr(0, written.find('\n')), line);
    EXPECT_EQ(written.substr(written.find('\n') + 1), data);
    EXPECT_FALSE(decode_compute_reply(line));
  }
  ASSERT_TRUE(std::getline(golden, line));
  expect_has_fields_of(encode_message(decode_message<ComputeOrder>(line).value()), line);
}

TEST(ComputeMessages, TheGoldenMeasurementsAreReadAndWritten) {
  std::string line;
  std::getline(std::ifstream(source_path("tests/compat/machine_load_v1.json")), line);
  const Result<limits::MachineLoad> load = decode_machine_load(line);
  ASSERT_TRUE(load);
  EXPECT_EQ(load->guaranteed_units(), 0.25);
  expect_has_fields_of(encode_machine_load(*load), line);
  EXPECT_FALSE(decode_machine_load(R"({"capacity":{"memory_bytes":1e300}})"));
}

TEST(ComputeMessages, AnOrderOfALaterReleaseHasAnUnknownAction) {
  const Result<ComputeOrder> order = decode_message<ComputeOrder>(R"({"action":"freeze","later":1})");
  ASSERT_TRUE(order);
  EXPECT_TRUE(order->action == ComputeAction::kUnknown);
}

}  // namespace
}  // namespace helium::node
