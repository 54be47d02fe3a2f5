// Goal: an endpoint whose agent keeps exiting counts as stuck at any pace of the exits, and a recovered one does not.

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

TEST(AgentExits, AnEndpointIsStuckAlsoIfEachStartTakesLongToFail) {
  for (const Millis pace : {1s, 4s, 6s, 25s, 60s}) {
    EXPECT_TRUE(becomes_stuck([&](AgentExits& exits, Millis now) {
      if (now % pace == 0s) exits.record_exit(kEndpoint, now);
      exits.record_start("another", now);
    })) << pace.count();
  }
}

TEST(AgentExits, AnEndpointIsStuckIfItsAgentExitsSoonAfterEachStart) {
  EXPECT_TRUE(becomes_stuck([](AgentExits& exits, Millis now) {
    now % 3s == 0s ? exits.record_exit(kEndpoint, now) : exits.record_start("a", now);
  }));
}

TEST(AgentExits, SeparateExitsDoNotAddUp) {
  EXPECT_FALSE(becomes_stuck([](AgentExits& exits, Millis now) {
    if (now % 10s == 0s) exits.record_exit(kEndpoint, now);
    if (now % 10s == 1s) exits.record_start("a", now);
  }));
  EXPECT_FALSE(becomes_stuck([](AgentExits& exits, Millis now) {
    if (now % 70s == 0s) exits.record_exit(kEndpoint, now);
  }));
}

TEST(AgentExits, ExitsDuringAnOutageOfStorageMoveNothingAfterIt) {
  const auto exit_during_outage = [](AgentExits& exits, Millis now) {
    if (now < 1min) exits.record_exit(kEndpoint, now);
  };
  EXPECT_FALSE(becomes_stuck(exit_during_outage, 1min));
}

}  // namespace
}  // namespace helium::placement
