// Goal: requests complete whatever happens to the connection, and a fenced compute is notified at once.
// Method: a small fake pageserver on a free port of 127.0.0.1, whose behavior each test defines.

#include "compute/agent/pages/page_client.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <atomic>
#include <deque>
#include <functional>
#include <thread>

#include "common/base/threads/mutex.h"
#include "compute/agent/pages/pageserver_source.h"

namespace helium::agent {
namespace {

using std::chrono::milliseconds;

// Accepts one connection at a time, reads the Hello, and then calls `serve`.
class FakePageserver {
 public:
  using Serve = std::function<void(const Fd& socket, int connection)>;

  explicit FakePageserver(Serve serve) : serve_(std::move(serve)) {
    Result<Fd> listener = tcp_listen({"127.0.0.1", 0});
    listener_ = std::move(*listener);
    thread_ = std::thread([this] { run(); });
  }
  ~FakePageserver() {
    stopping_ = true;
    shutdown_socket(listener_);
    {
      const MutexLock lock(mutex_);
      if (present_) shutdown_socket(*present_);
    }
    thread_.join();
  }
  wire::Hello last_hello() {
    const MutexLock lock(mutex_);
    return hello_;
  }
  HostPort address() const { return {"127.0.0.1", local_port(listener_)}; }

  static std::optional<wire::ClientMessage> receive(const Fd& socket) {
    std::array<std::byte, wire::kFrameHeaderSize> head;
    if (!recv_exact(socket, head)) return {};
    const auto header = wire::decode_frame_header(head);
    if (!header) return {};
    Bytes payload(header->payload_size);
    if (!recv_exact(socket, payload)) return {};
    auto message = wire::decode_client_message(header->type, payload);
    if (!message) return {};
    return *message;
  }
  template <typename Message>
  static void reply(const Fd& socket, const Message& message) {
    [[maybe_unused]] const Status sent = send_all(socket, wire::encode(message));
  }

 private:
  void run() {
    for (int connection = 1; !stopping_; ++connection) {
      Result<Fd> accepted = tcp_accept(listener_);
      if (!accepted) return;
      auto socket = std::make_shared<Fd>(std::move(*accepted));
      {
        const MutexLock lock(mutex_);
        present_ = socket;
      }
      const auto hello = receive(*socket);
      if (!hello) continue;
      if (const MutexLock lock(mutex_); std::holds_alternative<wire::Hello>(*hello))
        hello_ = std::get<wire::Hello>(*hello);
      serve_(*socket, connection);
      shutdown_socket(*socket);
    }
  }

  Serve serve_;
  Fd listener_;
  std::atomic<bool> stopping_{false};
  Mutex mutex_;
  std::shared_ptr<Fd> present_;
  wire::Hello hello_;
  std::thread thread_;
};

void handshake(const Fd& socket) { FakePageserver::reply(socket, wire::HelloAck{15, Lsn(100)}); }

// Responds with pages that are each filled with their block number.
void respond_with_pages(const Fd& socket, const wire::GetPagesRequest& request) {
  std::deque<Bytes> pages;
  wire::GetPagesReply reply{request.request_id, {}};
  for (const uint32_t blkno : request.blknos) {
    pages.emplace_back(wire::kPageSize, static_cast<std::byte>(blkno));
    reply.pages.push_back({std::nullopt, pages.back()});
  }
  FakePageserver::reply(socket, reply);
}

ShardRoutes one_shard(std::vector<HostPort> pageservers) { return {{{0, std::move(pageservers)}}}; }

PageClient::Options options_for(const FakePageserver& server) {
  PageClient::Options options;
  options.routes = one_shard({server.address()});
  options.term = 7;
  return options;
}

const pg::RelTag kRel{1663, 5, 16384, pg::Fork::kMain};

TEST(PageClient, RequestsSurviveLostConnections) {
  // The first three connections close with a request outstanding.
  FakePageserver server([](const Fd& socket, int connection) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      if (connection <= 3) return;
      const auto& request = std::get<wire::RelInfoRequest>(*message);
      FakePageserver::reply(socket, wire::RelInfoReply{request.request_id, {request.relnode, {}, {}, {}}});
    }
  });
  PageClient client(options_for(server));
  std::vector<std::thread> askers;
  std::atomic<int> right{0};
  for (uint32_t relnode = 1; relnode <= 8; ++relnode) {
    askers.emplace_back([&, relnode] {
      const auto reply = client.call<wire::RelInfoReply>(wire::RelInfoRequest{0, 1663, 5, relnode, {}});
      if (reply && reply->nblocks[0] == relnode) right++;
    });
  }
  for (std::thread& requester : askers) requester.join();
  EXPECT_EQ(right, 8);
  EXPECT_GE(client.metrics().connects, 4u);
}

// Returns a handler that reports `mark` as every relation's size and as its received LSN.
FakePageserver::Serve responding_with(uint32_t mark) {
  return [mark](const Fd& socket, int) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      if (const auto* progress = std::get_if<wire::ProgressRequest>(&*message))
        FakePageserver::reply(socket, wire::ProgressReply{progress->request_id, Lsn(mark)});
      else
        FakePageserver::reply(socket, wire::RelInfoReply{std::get<wire::RelInfoRequest>(*message).request_id, {mark}});
    }
  };
}

uint32_t responder(PageClient& client) {
  return client.call<wire::RelInfoReply>(wire::RelInfoRequest()).value_or(wire::RelInfoReply()).nblocks[0].value_or(0);
}

TEST(PageClient, SwitchesToANewPageserverAndResetsTheProgress) {
  FakePageserver one(responding_with(1)), two(responding_with(2));
  PageClient client(options_for(one));
  ASSERT_EQ(responder(client), 1u);
  client.request_progress({});
  client.set_routes(one_shard({two.address(), one.address()}));
  EXPECT_EQ(responder(client), 1u);
  EXPECT_EQ(client.progress().received_lsn, Lsn(1));
  client.set_routes(one_shard({two.address()}));
  EXPECT_EQ(responder(client), 2u);
  EXPECT_EQ(client.progress().received_lsn, Lsn());
}

TEST(PageClient, LeavesASilentPageserverForTheNextOne) {
  FakePageserver silent([](const Fd& socket, int) {
    handshake(socket);
    while (FakePageserver::receive(socket)) continue;
  });
  // The next pageserver has not attached the tenant at first.
  FakePageserver next([](const Fd& socket, int connection) {
    if (connection > 1) return responding_with(2)(socket, connection);
    FakePageserver::reply(socket, wire::ErrorReply{0, {ErrorCode::kUnavailable, "only a secondary"}});
  });
  PageClient client(options_for(silent));
  while (!client.connected()) std::this_thread::sleep_for(milliseconds(1));
  client.set_routes(one_shard({silent.address(), next.address()}));
  EXPECT_EQ(responder(client), 2u);
}

TEST(PageClient, DoesNotWaitForAHandshakeWithTheOldAddress) {
  const auto switches_before_the_timeout = [](bool keeps_old_address) {
    std::atomic<bool> has_hello{false}, has_given_up{false};
    FakePageserver two(responding_with(2));
    auto silent = std::make_unique<FakePageserver>([&](const Fd& socket, int) {
      has_hello = true;
      FakePageserver::receive(socket);  // This returns when the client's handshake times out.
      has_given_up = true;
    });
    PageClient client(options_for(*silent));
    while (!has_hello) std::this_thread::sleep_for(milliseconds(1));
    client.set_routes(
        one_shard(keeps_old_address ? std::vector{silent->address(), two.address()} : std::vector{two.address()}));
    EXPECT_EQ(responder(client), 2u);
    const bool is_early = !has_given_up;
    silent.reset();
    return is_early;
  };
  // On a busy machine the timeout can come first by chance. A client that waits for it never succeeds.
  for (const bool keeps_old_address : {false, true}) {
    int attempts = 10;
    while (attempts > 0 && !switches_before_the_timeout(keeps_old_address)) --attempts;
    EXPECT_GT(attempts, 0) << keeps_old_address;
  }
}

TEST(PageClient, APageserverThatLacksTheTenantIsSkipped) {
  FakePageserver one(
      [](const Fd& socket, int) { FakePageserver::reply(socket, wire::ErrorReply{0, {ErrorCode::kNotFound, "no"}}); });
  FakePageserver two(responding_with(2));
  PageClient client({.routes = one_shard({one.address(), two.address()})});
  EXPECT_EQ(responder(client), 2u);
  EXPECT_EQ(client.shard(0).pageserver(), two.address());
}

TEST(PageClient, RetryableErrorsAreRetried) {
  std::atomic<int> requested{0};
  FakePageserver server([&](const Fd& socket, int) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      const auto& request = std::get<wire::RelInfoRequest>(*message);
      if (++requested < 3) {
        FakePageserver::reply(socket, wire::ErrorReply{request.request_id, {ErrorCode::kTimeout, "not yet"}});
      } else {
        FakePageserver::reply(socket, wire::RelInfoReply{request.request_id, {1, {}, {}, {}}});
      }
    }
  });
  PageClient client(options_for(server));
  const auto reply = client.call<wire::RelInfoReply>(wire::RelInfoRequest{0, 1663, 5, 1, {}});
  ASSERT_TRUE(reply);
  EXPECT_EQ(requested, 3);
}

TEST(PageClient, OtherErrorsAreReturnedToTheCaller) {
  FakePageserver server([](const Fd& socket, int) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      FakePageserver::reply(socket, wire::ErrorReply{std::get<wire::RelInfoRequest>(*message).request_id,
                                                     {ErrorCode::kRedo, "a bad record"}});
    }
  });
  PageClient client(options_for(server));
  const auto reply = client.call<wire::RelInfoReply>(wire::RelInfoRequest{0, 1663, 5, 1, {}});
  ASSERT_FALSE(reply);
  EXPECT_EQ(reply.error().code, ErrorCode::kRedo);
}

TEST(PageClient, AReplyInPartsIsPutTogether) {
  FakePageserver server([](const Fd& socket, int connection) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      const uint64_t id = std::get<wire::BootstrapFilesRequest>(*message).request_id;
      wire::BootstrapFilesReply reply{id, {{"pg_twophase/000002DF", 0600, 0, 3000, Bytes(3000, std::byte{7})}}, {}};
      Bytes frames = *wire::frames_of_reply(wire::encode(reply), id, 100);
      if (connection == 1) frames.resize(frames.size() / 2);  // The client must discard the partial reply.
      if (!send_all(socket, frames) || connection == 1) return;
    }
  });
  PageClient client(options_for(server));
  const auto reply = client.call<wire::BootstrapFilesReply>(wire::BootstrapFilesRequest{0, Lsn(8), {}});
  ASSERT_TRUE(reply) << reply.error().message;
  ASSERT_EQ(reply->pieces.size(), 1u);
  EXPECT_EQ(reply->pieces[0].content, Bytes(3000, std::byte{7}));
}

TEST(PageClient, FencingIsReportedOnceAndFailsAllRequests) {
  FakePageserver server([](const Fd& socket, int) {
    handshake(socket);
    FakePageserver::receive(socket);
    FakePageserver::reply(socket, wire::ErrorReply{0, {ErrorCode::kFenced, "term 8 was seen"}});
  });
  std::atomic<int> reported{0};
  PageClient::Options options = options_for(server);
  options.on_fenced = [&] { reported++; };
  PageClient client(options);
  for (int i = 0; i < 3; ++i) {
    const auto reply = client.call<wire::RelInfoReply>(wire::RelInfoRequest{0, 1663, 5, 1, {}});
    ASSERT_FALSE(reply);
    EXPECT_EQ(reply.error().code, ErrorCode::kFenced);
  }
  EXPECT_EQ(reported, 1);
}

TEST(PageClient, AnUnknownTimelineIsAnErrorBeforeTheFirstHandshake) {
  FakePageserver server([](const Fd& socket, int) {
    FakePageserver::reply(socket, wire::ErrorReply{0, {ErrorCode::kNotFound, "no such timeline"}});
  });
  PageClient client(options_for(server));
  const auto reply = client.call<wire::BootstrapReply>(wire::BootstrapRequest{0, Lsn(8), ""});
  ASSERT_FALSE(reply);
  EXPECT_EQ(reply.error().code, ErrorCode::kNotFound);
}

TEST(PageClient, StoppingCompletesOutstandingRequests) {
  FakePageserver server([](const Fd& socket, int) {
    handshake(socket);
    while (FakePageserver::receive(socket)) {
    }
  });
  PageClient client(options_for(server));
  std::thread stopper([&] {
    std::this_thread::sleep_for(milliseconds(50));
    client.stop();
  });
  const auto reply = client.call<wire::RelInfoReply>(wire::RelInfoRequest{0, 1663, 5, 1, {}});
  ASSERT_FALSE(reply);
  EXPECT_EQ(reply.error().code, ErrorCode::kCanceled);
  stopper.join();
}

// ---- PageserverSource

struct ReceivedRequest {
  Mutex mutex;
  std::vector<wire::GetPagesRequest> pages;
};

FakePageserver::Serve page_server(ReceivedRequest& requested) {
  return [&requested](const Fd& socket, int) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      if (const auto* request = std::get_if<wire::GetPagesRequest>(&*message)) {
        {
          const MutexLock lock(requested.mutex);
          requested.pages.push_back(*request);
        }
        respond_with_pages(socket, *request);
      } else if (const auto* info = std::get_if<wire::RelInfoRequest>(&*message)) {
        FakePageserver::reply(socket, wire::RelInfoReply{info->request_id, {info->relnode == 1259 ? 10u : 0u}});
      }
    }
  };
}

std::map<uint32_t, std::byte> fetch(PageserverSource& source, const pg::RelTag& rel, std::vector<uint32_t> blknos,
                                    Lsn since) {
  Mutex mutex;
  CondVar changed;
  std::map<uint32_t, std::byte> pages;
  const size_t expected = blknos.size();
  source.get_pages(rel, std::move(blknos), since, [&](uint32_t blkno, Result<ByteView> page) {
    const MutexLock lock(mutex);
    pages[blkno] = page ? (*page)[100] : std::byte{0xFF};
    changed.notify_all();
  });
  MutexLock lock(mutex);
  changed.wait_for(lock, std::chrono::seconds(5), [&] { return pages.size() == expected; });
  return pages;
}

TEST(PageserverSource, ReadsAtItsOwnHighestPositionAndNeverBelowItsStart) {
  ReceivedRequest requested;
  FakePageserver server(page_server(requested));
  PageClient client(options_for(server));
  PageserverSource source({&client, Lsn(1000 * 8), [] { return Lsn(5000 * 8); }});
  fetch(source, kRel, {1}, Lsn());
  fetch(source, kRel, {1}, Lsn(2000 * 8));
  fetch(source, kRel, {1}, Lsn(9000 * 8));
  client.stop();
  ASSERT_EQ(requested.pages.size(), 3u);
  EXPECT_EQ(requested.pages[0].at, (wire::ReadAt{Lsn(5000 * 8), Lsn(1000 * 8)}));
  EXPECT_EQ(requested.pages[1].at, (wire::ReadAt{Lsn(5000 * 8), Lsn(2000 * 8)}));
  EXPECT_EQ(requested.pages[2].at, (wire::ReadAt{Lsn(9000 * 8), Lsn(9000 * 8)}));
}

TEST(PageserverSource, BlockingReadsDoNotWaitForPrefetches) {
  ReceivedRequest requested;
  FakePageserver server(page_server(requested)), silent([](const Fd& socket, int) {
    for (handshake(socket); FakePageserver::receive(socket);) {
    }
  });
  PageClient client(options_for(server)), ahead(options_for(silent));
  PageserverSource source(
      {.client = &client, .start_lsn = Lsn(8), .shipped_lsn = [] { return Lsn(8); }, .prefetch_connection = &ahead});
  while (!ahead.connected()) std::this_thread::sleep_for(milliseconds(1));
  source.request_pages(kRel, {1, 2}, Lsn(), vfs::Priority::kPrefetch, [](auto) {});
  EXPECT_EQ(fetch(source, kRel, {3}, Lsn()).size(), 1u);
  EXPECT_FALSE(client.oldest_outstanding());
  EXPECT_TRUE(ahead.oldest_outstanding());
  ahead.stop();
  client.stop();
}

TEST(PageserverSource, ARetriedPageIsOneWaitWithItsReason) {
  FakePageserver server([](const Fd& socket, int) {
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      wire::GetPagesReply reply{std::get<wire::GetPagesRequest>(*message).request_id, {}};
      reply.pages.push_back({Error{ErrorCode::kUnavailable, "the object store is away"}, {}});
      FakePageserver::reply(socket, reply);
    }
  });
  PageClient client(options_for(server));
  PageserverSource source({&client, Lsn(8), [] { return Lsn(8); }});
  source.request_pages(kRel, {1}, Lsn(), vfs::Priority::kAwaited, [](auto) {});
  std::optional<PageClient::OutstandingRequest> oldest;
  while (client.metrics().responses < 2 || !(oldest = client.oldest_outstanding()))
    std::this_thread::sleep_for(milliseconds(1));
  client.stop();
  EXPECT_EQ(oldest->id, 1u);
  EXPECT_EQ(oldest->reason, "the object store is away");
}

TEST(PageserverSource, CutsLongRequestsIntoSeveral) {
  ReceivedRequest requested;
  FakePageserver server(page_server(requested));
  PageClient client(options_for(server));
  PageserverSource source({&client, Lsn(8), [] { return Lsn(8); }});
  std::vector<uint32_t> blknos(300);
  for (uint32_t i = 0; i < 300; ++i) blknos[i] = i;
  const auto pages = fetch(source, kRel, blknos, Lsn());
  ASSERT_EQ(pages.size(), 300u);
  for (const auto& [blkno, byte] : pages) EXPECT_EQ(byte, static_cast<std::byte>(blkno));
  client.stop();
  EXPECT_EQ(requested.pages.size(), 3u);
}

// ---- Shards

ShardRoutes routes_to(const std::vector<const FakePageserver*>& servers) {
  ShardRoutes routes{.stripe_blocks = 2};
  for (const FakePageserver* each : servers)
    routes.shards.push_back({routes.shards.empty() ? 0u : 9u, {each->address()}});
  return routes;
}

// Serves one of four shards. Except for shard 0, the pageserver does not know the shard at first.
FakePageserver::Serve one_of_four(uint32_t number) {
  return [number](const Fd& socket, int connection) {
    if (number > 0 && connection == 1)
      return FakePageserver::reply(socket, wire::ErrorReply{0, {ErrorCode::kNotFound, "no such shard"}});
    handshake(socket);
    while (auto message = FakePageserver::receive(socket)) {
      const auto& request = std::get<wire::GetPagesRequest>(*message);
      const auto owns = [&](uint32_t blkno) {
        return pg::BlockOwnership{number, {4, 2}}.owns(std::get<pg::RelTag>(request.owner), blkno);
      };
      if (std::ranges::all_of(request.blknos, owns))
        respond_with_pages(socket, request);
      else
        FakePageserver::reply(socket, wire::ErrorReply{request.request_id, {ErrorCode::kUnavailable, "not owned"}});
    }
  };
}

TEST(PageClient, EachBlockArrivesOnceFromItsOwnerWhileShardsAreAdded) {
  FakePageserver zero(one_of_four(0)), one(one_of_four(1)), two(one_of_four(2)), three(one_of_four(3));
  PageClient client({.routes = routes_to({&zero})});
  constexpr uint32_t kBlocks = 3000;
  std::vector<std::atomic<int>> arrivals(kBlocks);
  std::atomic<uint32_t> total{0};
  const auto request_range = [&](uint32_t first, uint32_t end) {
    for (; first < end; first += 3) {
      client.get_pages({0, kRel, {}, {first, first + 1, first + 2}}, [&](auto blknos, const auto& reply) {
        for (size_t i = 0; reply && i < blknos.size(); ++i)
          arrivals[blknos[i]] += (*reply)->pages[i].page[0] == static_cast<std::byte>(blknos[i]);
        total += blknos.size();
      });
    }
  };
  request_range(0, 300);
  while (client.metrics().retries == 0) std::this_thread::sleep_for(milliseconds(1));
  std::thread concurrent(request_range, 300, kBlocks);
  client.set_routes(routes_to({&zero, &one}));
  client.set_routes(routes_to({&zero, &one, &two, &three}));
  concurrent.join();
  while (total < kBlocks) std::this_thread::sleep_for(milliseconds(1));
  client.stop();
  EXPECT_EQ(total, kBlocks);
  EXPECT_TRUE(std::ranges::all_of(arrivals, [](const auto& each) { return each == 1; }));
  EXPECT_EQ(three.last_hello().shard(), ShardId(TenantId(), 3, 9));
}

TEST(ShardConnection, RefusesARequestThatWasRoutedJustBeforeASplit) {
  FakePageserver server(responding_with(1));
  ShardConnection connection({.pageservers = {server.address()}});
  connection.set_shard_count(2);
  std::atomic<bool> is_refused{false};
  const auto done = [&](auto message) { is_refused = !message && message.error().code == ErrorCode::kUnavailable; };
  connection.post(1, wire::encode(wire::RelInfoRequest{1}), done, {}, 1);
  connection.close({ErrorCode::kCanceled, "the test has ended"});
  connection.join();
  EXPECT_TRUE(is_refused);
}

TEST(PageClient, AnyShardCanRefuseTheStartOfAPrimary) {
  std::atomic<PageClient*> started{nullptr};
  FakePageserver zero([](const Fd& socket, int) {
    for (handshake(socket); auto message = FakePageserver::receive(socket);)
      FakePageserver::reply(socket, wire::BootstrapReply{std::get<wire::BootstrapRequest>(*message).request_id, 15});
  });
  FakePageserver ahead([&](const Fd& socket, int) {
    for (handshake(socket); auto message = FakePageserver::receive(socket);) {
      const auto& request = std::get<wire::BootstrapRequest>(*message);
      EXPECT_EQ(request.wal_source, "donor:1");
      while (started.load()->shard(0).oldest_outstanding()) std::this_thread::sleep_for(milliseconds(1));
      if (request.lsn < Lsn(16))
        FakePageserver::reply(socket, wire::ErrorReply{request.request_id, {ErrorCode::kExists, "more was committed"}});
      else
        FakePageserver::reply(socket, wire::ProgressReply{request.request_id});
    }
  });
  std::atomic<int> conflicts{0};
  PageClient client({.routes = routes_to({&zero, &ahead}), .on_history_conflict = [&](const Error&) { ++conflicts; }});
  started = &client;
  EXPECT_TRUE(client.call<wire::BootstrapReply>(wire::BootstrapRequest{0, Lsn(16), "donor:1"}));
  ASSERT_FALSE(client.call<wire::BootstrapReply>(wire::BootstrapRequest{0, Lsn(8), "donor:1"}));
  EXPECT_EQ(conflicts, 1);
  EXPECT_EQ(client.call<wire::RelInfoReply>(wire::RelInfoRequest()).error().code, ErrorCode::kExists);
}

TEST(PageClient, TheSlowestShardDecidesTheProgress) {
  FakePageserver zero(responding_with(80)), one(responding_with(64)), two(responding_with(48));
  FakePageserver silent([](const Fd& socket, int) {
    for (handshake(socket); FakePageserver::receive(socket);) continue;
  });
  PageClient client({.routes = routes_to({&zero, &one})});
  PageserverSource source({&client, Lsn(8), [] { return Lsn(80); }});
  while (!source.can_serve(Lsn(64))) std::this_thread::sleep_for(milliseconds(1));
  EXPECT_FALSE(source.can_serve(Lsn(72)));
  client.set_routes(routes_to({&zero, &one, &two, &silent}));
  for (; !client.shard(2).progress().received_lsn.is_valid(); std::this_thread::sleep_for(milliseconds(1)))
    client.request_progress({});
  EXPECT_EQ(client.progress().received_lsn, Lsn(48));
  EXPECT_FALSE(source.can_serve(Lsn(16)));
  EXPECT_EQ(client.slowest_shard().pageserver(), silent.address());
}

TEST(ShardRoutes, OnlySplitsAndMovesChangeThem) {
  const auto parse = [](int stripe_blocks, std::string_view further) {
    return parse_shard_routes(
        fmt::format(R"({{"shard_routes":{{"stripe_blocks":{},"shards":[{{"split":0,"pageservers":["a:1"]}}{}]}}}})",
                    stripe_blocks, further));
  };
  const std::string second = R"(,{"split":3,"pageservers":["b:1","c:1"]})";
  EXPECT_FALSE(parse(0, ""));
  EXPECT_FALSE(parse(2, second + second));
  EXPECT_FALSE(parse(2, R"(,{"split":3,"pageservers":[]})"));
  ShardRoutes routes = parse(128, "").value();
  EXPECT_TRUE(routes.update(parse(2, second).value()));
  EXPECT_TRUE(routes.update(parse(128, "").value()));
  EXPECT_FALSE(routes.update(parse(4, second).value()));
  EXPECT_FALSE(routes.update(parse(2, R"(,{"split":4,"pageservers":["b:1"]})").value()));
  ASSERT_EQ(routes.striping(), (pg::Striping{2, 2}));
  EXPECT_EQ(routes.shards[1].pageservers.back(), (HostPort{"c", 1}));
}

}  // namespace
}  // namespace helium::agent
