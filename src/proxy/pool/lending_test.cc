#include "proxy/pool/lending.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <random>
#include <utility>
#include <vector>

namespace helium::proxy {
namespace {

using Id = Lending::Id;
using Kind = Lending::Action::Kind;

// Carries out the actions as a pool does, and checks each of them. Client N belongs to group N / 100.
struct PoolModel {
  struct Server {
    Id group, user = 0, holder = 0;
    bool is_open = false;
  };

  explicit PoolModel(size_t limit) : limit(limit), lending(limit) {}

  void request(Id client) {
    queues[client / 100].push_back(client);
    lending.on_request(client / 100, client, /*is_anonymous=*/client >= 800);
    dispatch();
  }
  // Completes the login of a connection, or the transaction of its holder. Returns that holder.
  Id advance(Id id) {
    Server& server = servers.at(id);
    const Id holder = std::exchange(server.holder, 0);
    if (!std::exchange(server.is_open, true)) lending.on_opened(server.group, id);
    if (holder != 0) lending.on_returned(server.group, id, server.user = holder);
    dispatch();
    return holder;
  }
  void fail(Id id) {
    const Server server = servers.extract(id).mapped();
    if (server.is_open) {
      lending.on_closed(server.group, id);
    } else {
      for (const Id client : lending.on_open_failed(server.group))
        EXPECT_EQ(std::erase(queues[server.group], client), 1u);
    }
    dispatch();
  }
  void dispatch() {
    while (const std::optional<Lending::Action> action = lending.next_action()) {
      if (action->kind == Kind::kOpen) {
        servers.emplace(action->connection, Server{action->group});
        ++opened;
        ASSERT_LE(servers.size(), limit);
        continue;
      }
      Server& server = servers.at(action->connection);
      ASSERT_TRUE(server.is_open && server.holder == 0 && server.group == action->group);
      if (action->kind == Kind::kClose) {
        servers.erase(action->connection);
        continue;
      }
      ASSERT_EQ(queues[server.group].front(), action->client);
      queues[server.group].pop_front();
      for (const auto& [id, other] : servers) {
        if (other.holder == 0 && other.user == action->client) {
          ASSERT_EQ(id, action->connection);
        }
      }
      server.holder = server.user = action->client;
      ++served[action->client];
    }
    ASSERT_EQ(lending.connection_count(), servers.size());
  }
  Id any_server(std::mt19937& random) const { return std::next(servers.begin(), random() % servers.size())->first; }
  bool is_active(Id client) {
    return std::ranges::count(queues[client / 100], client) > 0 ||
           std::ranges::any_of(servers, [client](const auto& each) { return each.second.holder == client; });
  }

  const size_t limit;
  Lending lending;
  std::map<Id, Server> servers;
  std::map<Id, std::deque<Id>> queues;
  std::map<Id, size_t> served;
  size_t opened = 0;
};

TEST(Lending, EveryRequestIsServedOrRefusedWhateverFails) {
  for (unsigned seed = 0; seed < 200; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    PoolModel pool(1 + seed % 6);
    for (int step = 0; step < 200; ++step) {
      const Id client = 100 * (1 + random() % 3) + random() % 5;
      const auto choice = random() % 10;
      if (choice < 4 && !pool.is_active(client)) pool.request(client);
      if (choice >= 4 && choice < 8 && !pool.servers.empty()) pool.advance(pool.any_server(random));
      if (choice == 8 && !pool.servers.empty()) pool.fail(pool.any_server(random));
      if (choice == 9 && std::erase(pool.queues[client / 100], client) > 0) {
        pool.lending.on_request_withdrawn(client / 100, client);
        pool.dispatch();
      }
    }
    for (int step = 0; step < 1000 && !pool.servers.empty(); ++step) pool.advance(pool.any_server(random));
    for (const auto& [group, queue] : pool.queues) EXPECT_TRUE(queue.empty());
    EXPECT_EQ(pool.lending.waiter_count(), 0u);
  }
}

// Every client requests a connection again as soon as its transaction has ended.
PoolModel run_saturated(size_t limit, const std::vector<Id>& clients) {
  std::mt19937 random(1);
  PoolModel pool(limit);
  for (const Id client : clients) pool.request(client);
  for (int step = 0; step < 3000; ++step) {
    if (const Id client = pool.advance(pool.any_server(random))) pool.request(client);
  }
  return pool;
}

TEST(Lending, BusyGroupsGetEqualSharesWithoutReopeningConnections) {
  std::vector<Id> clients;
  for (Id number = 0; number < 40; ++number) clients.push_back((number < 30 ? 100 : 200) + number);
  const PoolModel pool = run_saturated(8, clients);
  EXPECT_EQ(std::ranges::count_if(pool.servers, [](const auto& each) { return each.second.group == 1; }), 4);
  EXPECT_LE(pool.opened, 12u);
}

TEST(Lending, AnonymousClientsThatNeverFinishLeaveHalfOfTheConnections) {
  PoolModel pool(10);
  const auto open_all = [&pool] {
    for (const auto& [id, server] : pool.servers) {  // Opening one may add others, which have higher ids.
      if (!server.is_open) pool.advance(id);
    }
  };
  for (Id client = 800; client < 830; ++client) pool.request(client);
  open_all();
  EXPECT_EQ(pool.servers.size(), 5u);
  for (const Id client : {900, 901, 100, 101, 102, 103}) pool.request(client);
  open_all();
  EXPECT_EQ(pool.queues[9].size(), 1u) << "another anonymous group gets one connection";
  EXPECT_TRUE(pool.queues[1].empty());
}

TEST(Lending, NoGroupStarvesIfThereAreFewerConnectionsThanGroups) {
  const std::vector<Id> clients{100, 101, 102, 103, 200, 300, 301, 400};
  PoolModel pool = run_saturated(2, clients);
  for (const Id client : clients) EXPECT_GT(pool.served[client], 50u) << client;
}

}  // namespace
}  // namespace helium::proxy
