// tests/integration/proxy/test_pool_differential.py compares the translation with PostgreSQL. These tests cover the
// cases that a real server produces only with particular timing.

#include "proxy/pool/conversation.h"

#include <gtest/gtest.h>

#include <string>

#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

using namespace std::string_literals;
using Needs = Conversation::Needs;

std::string encoded(char type, std::string_view payload = "") {
  std::string message;
  append_message(message, type, {payload});
  return message;
}

// Returns messages without payload, except that ReadyForQuery reports an idle session.
std::string encoded_all(std::string_view types) {
  std::string messages;
  for (const char type : types) messages += encoded(type, type == 'Z' ? "I" : "");
  return messages;
}

std::string types_of(std::string_view messages) {
  std::string types;
  for (FieldReader fields(messages); !fields.rest().empty(); fields.bytes(fields.number(4) - 4))
    types += fields.bytes(1);
  return types;
}

class ConversationTest : public testing::Test {
 protected:
  ConversationTest() { conversation_.attach(server_, false); }

  // Each returns the types of the messages that the other side gets.
  std::string send(const std::string& bytes) {
    std::string out;
    conversation_.from_client(bytes);
    needs_ = conversation_.advance(out);
    return types_of(out);
  }
  std::string respond(std::string_view types) {
    std::string out;
    for (const char& byte : encoded_all(types)) EXPECT_TRUE(conversation_.from_server({&byte, 1}, out));
    return types_of(out);
  }

  const std::string parse_ = encoded('P', "a\0SELECT\0\0\0"s), bind_ = encoded('B', "\0a\0\0\0\0\0\0\0"s);
  MemoryBudget budget_{0};
  StatementStore store_{1000, budget_, "project"};
  ServerState server_;
  Conversation conversation_{store_, {}, {}};
  ClientResult<Needs> needs_;
};

TEST_F(ConversationTest, WaitsForAParseOfAnEarlierBatchAndPreparesItAgainOnAnotherServer) {
  EXPECT_EQ(send(parse_ + encoded('S') + bind_ + encoded('S')), "CPDS");
  EXPECT_EQ(needs_, Needs::kResponses);
  EXPECT_EQ(respond("31tnZ"), "1Z");
  EXPECT_EQ(send(""), "BS");
  EXPECT_EQ(respond("2Z"), "2Z");
  conversation_.detach();
  EXPECT_TRUE(server_.is_reusable);

  server_ = ServerState();
  conversation_.attach(server_, false);
  EXPECT_EQ(send(bind_ + encoded('S')), "CPDH");
  EXPECT_EQ(respond("31tn"), "");
  EXPECT_EQ(send(""), "BS");
}

TEST_F(ConversationTest, AShutdownNoticeAfterATransactionDoesNotReachTheClient) {
  send(encoded('Q', "\0"s));
  EXPECT_EQ(respond("IZE"), "IZ");
  EXPECT_TRUE(conversation_.is_idle());
  EXPECT_FALSE(server_.is_reusable);
}

TEST_F(ConversationTest, AServerThatMayStillRespondToASyncOfAFailedCopyIsNotReused) {
  EXPECT_EQ(send(encoded_all("ESdcS")), "ESdcS");
  EXPECT_EQ(respond("GEZ"), "GEZ");
  EXPECT_TRUE(conversation_.is_idle());
  EXPECT_FALSE(server_.is_reusable);
}

TEST_F(ConversationTest, ACloseWithoutSyncDoesNotHoldTheServer) {
  EXPECT_EQ(send(encoded('C', "Sa\0"s)), "CH");
  EXPECT_EQ(respond("3"), "3");
  EXPECT_TRUE(conversation_.is_idle());
}

TEST_F(ConversationTest, AMessageThatWouldWaitForTheEndOfACopyIsAnError) {
  send(encoded('Q', "\0"s) + parse_);
  respond("G");
  send("");
  EXPECT_FALSE(needs_);
}

TEST_F(ConversationTest, AStatementBeyondTheMemoryLimitFailsAndAClosedOneIsFreed) {
  EXPECT_EQ(send(parse_ + encoded('P', "b\0SELECT 2\0\0\0"s) + encoded('S')), "CPDDS");
  EXPECT_EQ(respond("31tnEZ"), "1EZ");
  send(encoded('C', "Sa\0"s) + encoded('S'));
  respond("3Z");
  EXPECT_EQ(store_.bytes(), 0u);
}

TEST_F(ConversationTest, MessagesWithoutAResponseAreNotQueuedWithoutLimit) {
  const std::string sent = send(parse_ + encoded_all(std::string(2000, 'c')));
  EXPECT_EQ(needs_, Needs::kResponses);
  EXPECT_LT(sent.size(), 1100u);
  EXPECT_EQ(sent.back(), 'H');
  EXPECT_EQ(respond("31tn"), "1");
  EXPECT_EQ(send(encoded('S')), "S");
}

TEST_F(ConversationTest, AnUnexpectedResponseIsAnError) {
  send(encoded('S'));
  std::string out;
  EXPECT_FALSE(conversation_.from_server(encoded('D'), out));
}

TEST_F(ConversationTest, AClientIsPinnedFromAReportUntilACheckFindsNoState) {
  const auto run = [&](const std::string& report) {
    std::string out;
    send(encoded('Q', "\0"s));
    EXPECT_TRUE(
        conversation_.from_server(encoded('I') + encoded('S', "helium.session\0"s + report) + encoded('Z', "I"), out));
    EXPECT_EQ(types_of(out), "IZ");
    return types_of(conversation_.begin_check());
  };
  EXPECT_EQ(run("- app.x=a%20b role=clerk"), "");
  EXPECT_EQ(conversation_.overrides(), (Settings{{"app.x", "a b"}, {"role", "clerk"}}));
  EXPECT_FALSE(conversation_.is_pinned());
  EXPECT_EQ(run("=*"), "");
  EXPECT_TRUE(conversation_.is_pinned());

  EXPECT_EQ(run("+"), "Q");
  EXPECT_EQ(send(encoded('S')), "S");
  EXPECT_EQ(respond("AEZZA"), "AZA") << "a check that fails is hidden, and notifications are not";
  EXPECT_TRUE(conversation_.is_idle() && conversation_.is_pinned());
  EXPECT_EQ(run("-"), "Q");
  std::string out;
  EXPECT_TRUE(conversation_.from_server(encoded('T') + encoded('C', "SELECT 0\0"s) + encoded('Z', "I"), out));
  EXPECT_TRUE(out.empty() && conversation_.is_idle() && server_.is_reusable);
  EXPECT_FALSE(conversation_.is_pinned());
}

TEST(Deallocation, OnlyASingleCommandIsRecognized) {
  EXPECT_EQ(parse_deallocation(" DeAllocate PREPARE Name_1 ;").value().name, "name_1");
  EXPECT_EQ(parse_deallocation("deallocate \"A b\"").value().name, "A b");
  EXPECT_EQ(parse_deallocation("DISCARD ALL").value().name, "");
  for (const char* other : {"", "DELETE a", "DEALLOCATE", "DEALLOCATE a; SELECT", "DEALLOCATE \"a", "DISCARD TEMP"})
    EXPECT_FALSE(parse_deallocation(other)) << other;
}

}  // namespace
}  // namespace helium::proxy
