// Goal: an endpoint whose agent keeps exiting counts as stuck at any interval between the exits, and a recovered one
// does not.

#include "control/placement/agent_exits.h"

#include <gtest/gtest.h>

#include <functional>

#include "control/placement/stalls.h"

namespace helium::placement {
namespace {

using namespace std::chrono_literals;

const AgentExits::Key kEndpoint{1, "a"};

// Calls `step` twice a second for five minutes. Returns true if Stalls has judged the endpoint to be stuck.
bool becomes_stuck(const std::function<void(AgentExits&, Millis)>& step, Millis storage_outage = {}) {
  AgentExits exits;
  Stalls stalls;
  for (Millis now{}; now < 5min; now += 500ms) {
    step(exits, now);
    std::vector<WaitingEndpoint> waiting;
    for (const auto& [key, wait] : exits.login_waits(now))
      waiting.push_back({.name = key.second, .login_wait = wait, .has_pageserver = now >= storage_outage});
    if (!stalls.judge(now, waiting).endpoints.empty()) return true;
  }
  return false;
}

TEST(AgentExits, AStartCountsInFullAndThePauseBeforeItInPart) {
  AgentExits exits;
  exits.record_exit(kEndpoint, 0s, 1s);
  exits.record_exit(kEndpoint, 2s, 22s);
  EXPECT_EQ(exits.login_waits(22s).at(kEndpoint), 21s);
  exits.record_exit(kEndpoint, 60s, 61s);
  EXPECT_EQ(exits.login_waits(61s).at(kEndpoint), 27s);
}

TEST(AgentExits, AnEndpointIsStuckAtAnyIntervalBetweenExits) {
  for (const Millis interval : {1s, 4s, 6s, 25s, 60s}) {
    EXPECT_TRUE(becomes_stuck([&](AgentExits& exits, Millis now) {
      if (now % interval == 0s) exits.record_exit(kEndpoint, now, now);
      exits.record_start("another", now);
    })) << interval.count();
  }
}

TEST(AgentExits, AnEndpointIsStuckIfItsAgentExitsSoonAfterEachStart) {
  EXPECT_TRUE(becomes_stuck([](AgentExits& exits, Millis now) {
    now % 3s == 0s ? exits.record_exit(kEndpoint, now, now) : exits.record_start("a", now);
  }));
}

TEST(AgentExits, SeparateExitsDoNotAddUp) {
  EXPECT_FALSE(becomes_stuck([](AgentExits& exits, Millis now) {
    if (now == 0s || now == 50s) exits.record_exit(kEndpoint, now, now);
  }));
  EXPECT_FALSE(becomes_stuck([](AgentExits& exits, Millis now) {
    if (now % 10s == 0s) exits.record_exit(kEndpoint, now, now);
    if (now % 10s == 1s) exits.record_start("a", now);
  }));
  EXPECT_FALSE(becomes_stuck([](AgentExits& exits, Millis now) {
    if (now % 70s == 0s) exits.record_exit(kEndpoint, now, now);
  }));
}

TEST(AgentExits, ExitsDuringAnOutageOfStorageMoveNothingAfterIt) {
  const auto exit_during_outage = [](AgentExits& exits, Millis now) {
    if (now < 1min) exits.record_exit(kEndpoint, now, now);
  };
  EXPECT_FALSE(becomes_stuck(exit_during_outage, 1min));
}

}  // namespace
}  // namespace helium::placement
