// Goal: the checks of one network delay neither other networks, nor reveal which of its passwords is cached.
// Method: the test runs the worker and the checking thread by turns, so the order of events is fixed.

#include "proxy/fair_queue.h"

#include <gtest/gtest.h>

#include <string>

#include "proxy/limits.h"

namespace helium::proxy {
namespace {

// Appends `name` to `events` when the client is admitted, and '!' when it is refused.
Task<> pass_fair_queue(FairQueue& queue, const char* address, bool is_cached, char name, std::string& events) {
  const std::string network = network_key(wire::parse_ip_range(address).value().first);
  const std::function<void()> check = [] {};
  Task<ClientResult<void>> task = is_cached ? queue.wait_for_earlier_work(network) : queue.run(network, check);
  const ClientResult<void> passed = co_await std::move(task);
  events += passed ? name : '!';
}

TEST(FairQueue, NetworksTakeTurnsAndACachedPasswordWaitsForEarlierGuesses) {
  asio::io_context worker, thread;
  FairQueue queue(thread, 3);
  std::string events;
  const auto arrive = [&](const char* address, bool is_cached, char name) {
    spawn(worker, pass_fair_queue(queue, address, is_cached, name, events));
    worker.restart();
    worker.poll();
  };
  arrive("1::1", false, 'a');
  arrive("1::2", false, 'b');
  arrive("1::3", true, 'C');
  arrive("1::4", false, 'd');
  arrive("1::5", false, 'e');
  arrive("1::6", true, 'F');
  arrive("2::1", true, 'G');
  arrive("2::1", false, 'h');
  EXPECT_EQ(events, "!!G");
  for (int round = 0; round < 3; ++round) {
    for (asio::io_context* io : {&thread, &worker}) {
      io->restart();
      io->poll();
    }
  }
  EXPECT_EQ(events, "!!GahbCd");
  arrive("1::1", true, 'I');
  EXPECT_EQ(events.back(), 'I');
}

}  // namespace
}  // namespace helium::proxy
