// Goal: no sequence of messages from a server makes the results large, or crashes the code that collects them.

#include "control/features/mcp/sql_session.h"

#include <gtest/gtest.h>

#include <random>

namespace helium::mcp {
namespace {

TEST(SqlResults, ManyStatementsAreBoundedAndTheLastIsReported) {
  SqlResults results;
  for (int i = 0; i < 1500; ++i) results.add('C', as_bytes("INSERT 0 " + std::to_string(i)));
  EXPECT_EQ(results.statements.size(), 1000u);
  EXPECT_EQ(results.statements.back(), (nlohmann::json{{"command", "INSERT 0 1499"}, {"statements_left_out", 500}}));
}

TEST(SqlResults, RandomMessagesStayWithinTheLimits) {
  std::mt19937 random(1);
  SqlResults results;
  for (int i = 0; i < 5000; ++i) {
    std::string payload(random() % 2 != 0 ? random() % 12 : random() % 20'000, 'x');
    for (size_t at = 0; at < std::min<size_t>(payload.size(), 8); ++at) payload[at] = static_cast<char>(random() % 3);
    results.add("TDDDdCENZ"[random() % 9], as_bytes(payload));
  }
  EXPECT_LT(results.statements.dump().size() + results.notices.dump().size(), 4 * kResultBytesMax);
}

}  // namespace
}  // namespace helium::mcp
