#include "proxy/session/traffic.h"

#include <gtest/gtest.h>

#include "common/wire/pgwire.h"

namespace helium::proxy {
namespace {

// Replays a conversation. Its words alternate between the client's messages and PostgreSQL's, with one letter per
// message. "." and "," are ReadyForQuery outside and inside a transaction. Returns one character per word: # for busy
// and _ for idle.
std::string states_of(std::string_view script) {
  Traffic traffic;
  traffic.from_server(wire::MessageWriter().ready_for_query().view());
  std::string states;
  for (const char type : std::string(script) + " ") {
    if (type == ' ') {
      states += traffic.is_busy() ? '#' : '_';
      continue;
    }
    const char sent = type == '.' || type == ',' ? 'Z' : type;
    for (const std::byte& byte : wire::MessageWriter().begin(sent).u8(type == ',' ? 'T' : 'I').end().take())
      states.size() % 2 == 1 ? traffic.from_server({&byte, 1}) : traffic.from_client({&byte, 1});
  }
  return states;
}

TEST(Traffic, ASessionIsIdleAfterAllResponsesOutsideATransaction) {
  EXPECT_TRUE(Traffic().is_busy());
  EXPECT_EQ(states_of("Q TDC. Q C, Q C."), "#_###_");
  EXPECT_EQ(states_of("PBESBES 12DC.  2DC."), "###_");
  EXPECT_EQ(states_of("ES C. EH C S ."), "#_###_");
  EXPECT_EQ(states_of("PDS 1tT. F V. S ."), "#_#_#_");
  EXPECT_EQ(states_of("H NAS C  H 3"), "______");
}

TEST(Traffic, RequestsAfterAnErrorAreDiscardedUpToSync) {
  EXPECT_EQ(states_of("PBEQFS E."), "#_");
  EXPECT_EQ(states_of("PH E Q  S ."), "#####_");
  EXPECT_EQ(states_of("PQSQ E.  C."), "###_");
  // The error comes from the commit at the first Sync, so PostgreSQL does not discard the Query that follows it.
  EXPECT_EQ(states_of("PBESQS 12CE.  C.  ."), "#####_");
}

TEST(Traffic, ASyncInsideACopyGetsNoResponse) {
  EXPECT_EQ(states_of("PBES 12G ddcS C."), "###_");
  EXPECT_EQ(states_of("PBES 12G dSdc C S ."), "#####_");
  EXPECT_EQ(states_of("Q G dSc C."), "###_");
  EXPECT_EQ(states_of("QSdcSdcS GCGC.  ."), "###_");
  EXPECT_EQ(states_of("PBES 12G fS E."), "###_");
  EXPECT_EQ(states_of("Q G d E. df"), "###__");
}

TEST(Traffic, ASyncAfterAFailedCopyMayGetAResponse) {
  EXPECT_EQ(states_of("PBES 12GE. cS ."), "#_#_");
  EXPECT_EQ(states_of("PBES 12G d E S ."), "#####_");
  EXPECT_EQ(states_of("Q GE. Sc ."), "#_#_");
  EXPECT_EQ(states_of("PBESdcSQ 12GE..  C."), "###_");
}

TEST(Traffic, AStrayCopyDoneDoesNotHideARunningStatement) { EXPECT_EQ(states_of("PBESc 12  C."), "###_"); }

TEST(Traffic, AReplicationStreamIsBusyUntilItEnds) { EXPECT_EQ(states_of("Q Wd d d c cCC."), "#####_"); }

TEST(Traffic, HalfAMessageIsBusy) {
  Traffic traffic;
  traffic.from_server(wire::MessageWriter().ready_for_query().view());
  traffic.from_client(as_bytes("Q"));
  EXPECT_TRUE(traffic.is_busy());
}

}  // namespace
}  // namespace helium::proxy
