// Goal: the relay's frames keep their bytes, and malformed ones are refused.
// Method: compare with the golden file, and parse every truncation and some hostile requests.

#include "common/wire/relay/relay.h"

#include <gtest/gtest.h>

#include <fstream>
#include <string>

#include "common/base/testing/source_dir.h"

namespace helium::wire {
namespace {

std::string framed_relay_text(const std::string& text) {
  return std::string{0, 0, static_cast<char>(text.size() >> 8), static_cast<char>(text.size())} + text;
}

TEST(RelayMessages, TheGoldenMessagesAreWrittenAndRead) {
  using enum RelayKind;
  std::ifstream golden(source_path("tests/compat/relay_v1.txt"));
  std::string line;
  for (const RelayRequest& request :
       {RelayRequest{.kind = kLink, .id = "ep-a", .dir = "main", .link = "x7", .token = "t"},
        {.kind = kPostgres, .link = "x7", .port = 5432},
        {.kind = kAgentHttp, .dir = "main"},
        {.kind = kWakeSocket},
        {.kind = kConsoleSocket},
        {.kind = kConfirmRoute, .id = "ep-a", .argument = "9f"},
        {.kind = kSavedRole, .id = "ep-a", .argument = "616e6e"},
        {.kind = kClaimsKey, .id = "ep-a"},
        {.kind = kWake, .id = "ep-a"},
        {.kind = kPeerStatus, .id = "ep-a", .argument = "ep-b"},
        {.kind = kPeerPostgres, .id = "ep-a", .port = 5432, .argument = "ep-b"},
        {.kind = kCancel, .argument = "AAAAAQAAAAI="}}) {
    ASSERT_TRUE(std::getline(golden, line));
    EXPECT_EQ(encode_relay_request(request), framed_relay_text(line));
    EXPECT_TRUE(parse_relay_request(line) == request) << line;
    for (size_t size = 0; size < line.size(); ++size) EXPECT_FALSE(parse_relay_request(line.substr(0, size)));
  }
  using enum RelayStatus;
  for (const RelayStatus status : {kOk, kNotFound, kOutdated, kUnavailable, kRefused}) {
    const RelayResponse response{status, "text"};
    ASSERT_TRUE(std::getline(golden, line));
    EXPECT_EQ(encode_relay_response(response), framed_relay_text(line));
    EXPECT_TRUE(parse_relay_response(line) == response) << line;
  }
}

TEST(RelayMessages, ARequestCannotNameAFileOutsideOfItsDirectory) {
  for (const char* field : {R"("dir":"../keys")", R"("dir":"a/b")", R"("id":"..")", R"("id":"a\u0000")",
                            R"("port":65536)", R"("port":-1)", R"("dir":7)"})
    EXPECT_FALSE(parse_relay_request(std::string(R"({"kind":"link",)") + field + "}")) << field;
  EXPECT_FALSE(parse_relay_request(R"({"kind":"shell"})"));
  EXPECT_TRUE(parse_relay_request(R"({"kind":"link","of_a_later_release":1})"));
}

}  // namespace
}  // namespace helium::wire
