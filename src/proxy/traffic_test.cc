#include "proxy/traffic.h"

#include <gtest/gtest.h>

#include "wire/pgwire.h"

namespace helium::proxy {
namespace {

// A letter is a client's message; "." and "," are ReadyForQuery outside and inside a transaction. Gives a mark for each: # busy.
std::string states_of(std::string_view talk) {
  Traffic traffic;
  std::string states;
  for (const char type : talk) {
    const bool is_answer = type == '.' || type == ',';
    for (const std::byte& byte : wire::MessageWriter().begin(is_answer ? 'Z' : type).u8(type == ',' ? 'T' : 'I').end().take())
      is_answer ? traffic.from_server({&byte, 1}) : traffic.from_client({&byte, 1});
    states += traffic.is_busy() ? '#' : '_';
  }
  return states;
}

TEST(Traffic, ASessionRestsWhenAllIsAnsweredOutsideATransaction) {
  EXPECT_EQ(states_of("Q.Q,Q."), "#_###_");
  EXPECT_EQ(states_of("PBESBES.."), "########_");
  EXPECT_EQ(states_of("ESEH.S."), "######_");
}

TEST(Traffic, ASyncInsideACopyGetsNoAnswer) {
  EXPECT_EQ(states_of("PBESddcS."), "########_");
  EXPECT_EQ(states_of("S.Qdc."), "#_###_");
  EXPECT_EQ(states_of("Qd.df"), "##___");
}

TEST(Traffic, HalfAMessageIsBusy) {
  Traffic traffic;
  traffic.from_client(as_bytes("Q"));
  EXPECT_TRUE(traffic.is_busy());
}

}  // namespace
}  // namespace helium::proxy
