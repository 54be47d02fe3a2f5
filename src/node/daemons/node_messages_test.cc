// Goal: nodes and control planes of different releases understand each other's messages.
// Method: read each line of the golden file, and check that writing the message again keeps all its fields.

#include "node/daemons/node_messages.h"

#include <gtest/gtest.h>

#include <fstream>
#include <string>

#include "common/base/testing/source_dir.h"
#include "common/base/text/json.h"
#include "node/daemons/restart_messages.h"

namespace helium::node {
namespace {

template <typename Message>
void expect_next_line_survives(std::ifstream& golden) {
  std::string line;
  ASSERT_TRUE(std::getline(golden, line));
  const Result<Message> message = decode_message<Message>(line);
  ASSERT_TRUE(message) << line;
  const nlohmann::json written = parse_json(encode_message(*message)).flatten();
  const nlohmann::json expected = parse_json(line).flatten();
  for (const auto& each : expected.items()) EXPECT_EQ(written.at(each.key()), each.value()) << each.key();
}

TEST(NodeMessages, TheGoldenMessagesAreReadAndWritten) {
  std::ifstream golden(source_path("tests/compat/node_messages_v1.txt"));
  expect_next_line_survives<NodeReport>(golden);
  expect_next_line_survives<ReportResponse>(golden);
  expect_next_line_survives<JoinRequest>(golden);
  expect_next_line_survives<JoinResponse>(golden);
  expect_next_line_survives<ProvenMessage>(golden);
  expect_next_line_survives<RestartResponse>(golden);
}

}  // namespace
}  // namespace helium::node
