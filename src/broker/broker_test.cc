// Tests the broker's server and client together, over real sockets.

#include <gtest/gtest.h>
#include <grpcpp/grpcpp.h>

#include <atomic>
#include <chrono>
#include <map>

#include "broker/broker.grpc.pb.h"
#include "broker/server.h"
#include "common/auth/test_keys.h"
#include "common/base/cluster_identity.h"
#include "common/base/threads/mutex.h"
#include "common/broker_client/client.h"
#include "common/broker_client/message.h"

namespace helium::broker {
namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

TimelineProgress progress(uint8_t timeline, uint64_t safekeeper, uint64_t flush) {
  TimelineProgress value;
  value.id.tenant.bytes[3] = 7;
  value.id.timeline.bytes[3] = timeline;
  value.safekeeper_id = safekeeper;
  value.wal_address = "127.0.0.1:5454";
  value.http_address = "127.0.0.1:7676";
  value.generation = 3;
  value.term = 9;
  value.log_term = 8;
  value.flush_lsn = Lsn(flush);
  value.commit_lsn = Lsn(flush - 1);
  value.timeline_start_lsn = Lsn(16);
  value.backup_lsn = Lsn(32);
  value.remote_consistent_lsn = Lsn(48);
  return value;
}

// Collects the values that a subscription delivers. Declare it before the clients that fill it, so that they are
// destroyed first.
class Inbox {
 public:
  std::function<void(const TimelineProgress&)> receiver() {
    return [this](const TimelineProgress& value) {
      const MutexLock lock(mutex_);
      last_[{value.id, value.safekeeper_id}] = value;
      ++received_;
      changed_.notify_all();
    };
  }
  // Waits until the last value of this timeline and safekeeper equals `expected`.
  bool wait_for(const TimelineProgress& expected, std::chrono::milliseconds timeout = 5s) {
    MutexLock lock(mutex_);
    return changed_.wait_for(lock, timeout, [&]() REQUIRES(mutex_) {
      const auto found = last_.find({expected.id, expected.safekeeper_id});
      return found != last_.end() && found->second == expected;
    });
  }
  size_t size() {
    const MutexLock lock(mutex_);
    return last_.size();
  }
  size_t received() {
    const MutexLock lock(mutex_);
    return received_;
  }

 private:
  Mutex mutex_;
  CondVar changed_;
  std::map<std::pair<TenantTimelineId, uint64_t>, TimelineProgress> last_ GUARDED_BY(mutex_);
  size_t received_ GUARDED_BY(mutex_) = 0;
};

std::unique_ptr<BrokerServer> start_broker(uint16_t port = 0) {
  auto server = BrokerServer::start({"127.0.0.1", port});
  EXPECT_TRUE(server) << server.error().message;
  return server ? std::move(*server) : nullptr;
}
HostPort address(const BrokerServer& server) { return {"127.0.0.1", server.port()}; }

TenantTimelineId whole_tenant() { return {progress(1, 1, 1).id.tenant, {}}; }

TEST(Broker, UpdatesReachSubscribersOfATenantAndOfATimeline) {
  Inbox all, one;
  const auto server = start_broker();
  BrokerClient safekeeper(address(*server)), pageserver(address(*server), all.receiver());
  pageserver.subscribe(whole_tenant());
  BrokerClient peer(address(*server), one.receiver());
  peer.subscribe(progress(1, 1, 1).id);
  safekeeper.publish(progress(2, 1, 100));
  safekeeper.publish(progress(1, 1, 200));
  EXPECT_TRUE(all.wait_for(progress(1, 1, 200)));
  EXPECT_TRUE(all.wait_for(progress(2, 1, 100)));
  EXPECT_TRUE(one.wait_for(progress(1, 1, 200)));
  EXPECT_EQ(one.size(), 1u);
}

TEST(Broker, LateSubscriberGetsTheLastValues) {
  Inbox inbox;
  const auto server = start_broker();
  BrokerClient safekeeper(address(*server));
  for (uint64_t flush = 1; flush <= 50; ++flush) safekeeper.publish(progress(1, 1, flush));
  safekeeper.publish(progress(1, 2, 30));
  const auto deadline = Clock::now() + 5s;
  while (server->counts().entries < 2 && Clock::now() < deadline) std::this_thread::sleep_for(5ms);
  BrokerClient pageserver(address(*server), inbox.receiver());
  pageserver.subscribe(whole_tenant());
  EXPECT_TRUE(inbox.wait_for(progress(1, 1, 50)));
  EXPECT_TRUE(inbox.wait_for(progress(1, 2, 30)));
}

// The broker stores nothing on disk, so after a broker restart the publishers must resend their last values by
// themselves. The test does not call publish() after the restart, and a new subscriber must still receive every value.
TEST(Broker, PublishersResendTheirLastValuesAfterARestart) {
  Inbox before;
  Inbox after;
  auto server = start_broker();
  const uint16_t port = server->port();
  BrokerClient safekeeper(address(*server)), pageserver(address(*server), before.receiver());
  pageserver.subscribe(whole_tenant());
  safekeeper.publish(progress(1, 1, 10));
  safekeeper.publish(progress(2, 1, 20));
  ASSERT_TRUE(before.wait_for(progress(1, 1, 10)) && before.wait_for(progress(2, 1, 20)));
  server.reset();
  server = start_broker(port);
  ASSERT_TRUE(server);
  BrokerClient newcomer({"127.0.0.1", port}, after.receiver());
  newcomer.subscribe(whole_tenant());
  EXPECT_TRUE(after.wait_for(progress(1, 1, 10)));
  EXPECT_TRUE(after.wait_for(progress(2, 1, 20)));
  safekeeper.publish(progress(1, 1, 11));
  EXPECT_TRUE(before.wait_for(progress(1, 1, 11))) << "the old subscription did not come back";
}

TEST(Broker, AForgottenValueIsNotSentAfterAReconnect) {
  Inbox inbox;
  const uint16_t port = start_broker()->port();
  BrokerClient safekeeper({"127.0.0.1", port}), pageserver({"127.0.0.1", port}, inbox.receiver());
  pageserver.subscribe(whole_tenant());
  safekeeper.publish(progress(1, 1, 10));
  safekeeper.publish(progress(2, 1, 20));
  safekeeper.forget(progress(1, 1, 10).id, 1);
  const auto server = start_broker(port);
  ASSERT_TRUE(inbox.wait_for(progress(2, 1, 20)));  // Values are sent in the order of their ids.
  EXPECT_EQ(server->counts().entries, 1u);
}

TEST(Broker, ClientsStartedBeforeTheBrokerConnectLater) {
  Inbox inbox;
  auto placeholder = start_broker();
  const uint16_t port = placeholder->port();
  placeholder.reset();
  BrokerClient safekeeper({"127.0.0.1", port}), pageserver({"127.0.0.1", port}, inbox.receiver());
  pageserver.subscribe(whole_tenant());
  safekeeper.publish(progress(1, 1, 5));
  std::this_thread::sleep_for(200ms);
  const auto server = start_broker(port);
  ASSERT_TRUE(server);
  EXPECT_TRUE(inbox.wait_for(progress(1, 1, 5)));
}

// A destructor that waited for the broker would hang here, because nothing else ends the streams.
TEST(Broker, ClientsStopWithOrWithoutARunningBroker) {
  auto server = start_broker();
  for (const bool gone : {false, true}) {
    Inbox inbox;
    auto callback_state = std::make_shared<int>();
    const std::weak_ptr<int> callback_is_alive = callback_state;
    auto client = std::make_unique<BrokerClient>(
        address(*server),
        [state = std::move(callback_state), receive = inbox.receiver()](const auto& value) { receive(value); });
    client->subscribe(whole_tenant());
    client->publish(progress(1, 1, 5));
    ASSERT_TRUE(inbox.wait_for(progress(1, 1, 5)));
    if (gone) {
      server->stop();
      std::this_thread::sleep_for(300ms);
    }
    EXPECT_FALSE(callback_is_alive.expired());
    client.reset();
    EXPECT_TRUE(callback_is_alive.expired()) << "the subscription outlived its client; broker gone: " << gone;
  }
}

// Stopping the broker must cancel the open streams. The client never closes its streams, so a server that waited for
// them to end would hang in this test.
TEST(Broker, StopsWithStreamsOpen) {
  Inbox inbox;
  auto server = start_broker();
  BrokerClient client(address(*server), inbox.receiver());
  client.subscribe(whole_tenant());
  client.publish(progress(1, 1, 5));
  ASSERT_TRUE(inbox.wait_for(progress(1, 1, 5)));
  const HostPort listened_at = address(*server);
  server.reset();
  EXPECT_TRUE(tcp_listen(listened_at).has_value()) << "the stopped broker still listens";
}

// A burst of updates must not build up a backlog for a slow subscriber. The subscriber receives only some of the
// values, ending with the newest.
TEST(Broker, SlowSubscriberSkipsToTheNewestValue) {
  Inbox inbox;
  const auto server = start_broker();
  BrokerClient safekeeper(address(*server)),
      pageserver(address(*server), [receive = inbox.receiver()](const TimelineProgress& value) {
        std::this_thread::sleep_for(2ms);
        receive(value);
      });
  pageserver.subscribe(whole_tenant());
  for (uint64_t flush = 1; flush <= 20000; ++flush) safekeeper.publish(progress(1, 1, flush));
  EXPECT_TRUE(inbox.wait_for(progress(1, 1, 20000), 20s));
  EXPECT_LT(inbox.received(), 10000u);
}

TEST(Broker, ASecondBrokerOnThePortIsRefused) {
  const auto server = start_broker();
  const auto second = BrokerServer::start(address(*server));
  ASSERT_FALSE(second);
  EXPECT_NE(second.error().message.find("in use"), std::string::npos);
}

// A process of another cluster can neither publish nor subscribe. A process without a cluster identity is accepted.
TEST(Broker, AnotherClustersProcessIsRefused) {
  set_own_cluster({"1111", "/one"});
  const auto server = start_broker();
  const auto channel = grpc::CreateChannel(to_string(address(*server)), grpc::InsecureChannelCredentials());
  const auto stub = v1::Broker::NewStub(channel);
  const auto introduce = [](grpc::ClientContext& context) {
    context.AddMetadata(kClusterIdName, "2222");
    context.AddMetadata(kClusterDirName, "/two");
  };
  grpc::ClientContext publisher;
  introduce(publisher);
  const auto published = stub->Publish(&publisher);
  published->Write(to_message(progress(1, 1, 1)));
  v1::PublishReply reply;
  while (published->Read(&reply)) {
  }
  const grpc::Status refused = published->Finish();
  EXPECT_EQ(refused.error_code(), grpc::StatusCode::FAILED_PRECONDITION);
  EXPECT_NE(refused.error_message().find("cluster 1111 in '/one', not to cluster 2222 in '/two'"), std::string::npos)
      << refused.error_message();
  grpc::ClientContext subscriber;
  introduce(subscriber);
  const auto subscribed = stub->Subscribe(&subscriber);
  v1::TimelineProgress message;
  EXPECT_FALSE(subscribed->Read(&message));
  EXPECT_EQ(subscribed->Finish().error_code(), grpc::StatusCode::FAILED_PRECONDITION);
  EXPECT_EQ(server->counts().entries, 0u);
  Inbox inbox;
  BrokerClient ours(address(*server), inbox.receiver());
  ours.subscribe(whole_tenant());
  ours.publish(progress(1, 2, 7));
  EXPECT_TRUE(inbox.wait_for(progress(1, 2, 7), 20s));
  set_own_cluster({});
}

TEST(Broker, SafekeepersPublishOnlyTheirOwnProgressAndOnlyDaemonsSubscribe) {
  using auth::Role;
  const auth::TestKeys keys, foreign;
  keys.authenticate_as({Role::kBroker});
  const auto server = start_broker();
  const auto stub =
      v1::Broker::NewStub(grpc::CreateChannel(to_string(address(*server)), grpc::InsecureChannelCredentials()));
  const auto publish = [&](const std::string& token) {
    grpc::ClientContext context;
    context.AddMetadata(kTokenMetadata, token);
    const auto stream = stub->Publish(&context);
    stream->Write(to_message(progress(1, 1, 1)));
    stream->WritesDone();
    return stream->Finish().error_code();
  };
  const auto hears = [&](const std::string& token) {
    grpc::ClientContext context;
    context.AddMetadata(kTokenMetadata, token);
    const auto stream = stub->Subscribe(&context);
    stream->Write(make_subscribe_request(whole_tenant()));
    v1::TimelineProgress message;
    const bool got_message = stream->Read(&message);
    // Rotating the signing key invalidates the subscriber's token, which makes the broker end the stream.
    if (got_message) keys.rotate();
    EXPECT_FALSE(stream->Finish().ok());
    return got_message;
  };
  const std::string compute = keys.token({Role::kCompute, 1, progress(1, 1, 1).id}),
                    pageserver = keys.token({Role::kPageserver, 1});
  EXPECT_EQ(publish(""), grpc::UNAUTHENTICATED);
  EXPECT_EQ(publish(foreign.token({Role::kSafekeeper, 1})), grpc::UNAUTHENTICATED);
  for (const std::string& token : {compute, pageserver, keys.token({Role::kSafekeeper, 2})})
    EXPECT_EQ(publish(token), grpc::PERMISSION_DENIED);
  EXPECT_EQ(server->counts().entries, 0u);
  ASSERT_EQ(publish(keys.token({Role::kSafekeeper, 1})), grpc::OK);
  EXPECT_FALSE(hears(""));
  EXPECT_FALSE(hears(compute));
  EXPECT_TRUE(hears(pageserver));
  EXPECT_FALSE(hears(pageserver));
}

TEST(Broker, MalformedMessagesEndTheStreamWithAReason) {
  const auto server = start_broker();
  const auto channel = grpc::CreateChannel(to_string(address(*server)), grpc::InsecureChannelCredentials());
  const auto stub = v1::Broker::NewStub(channel);
  {
    grpc::ClientContext context;
    const auto stream = stub->Publish(&context);
    v1::TimelineProgress message = to_message(progress(1, 1, 1));
    message.set_timeline_id("short");
    stream->Write(message);
    v1::PublishReply reply;
    while (stream->Read(&reply)) {
    }
    EXPECT_EQ(stream->Finish().error_code(), grpc::StatusCode::INVALID_ARGUMENT);
  }
  {
    grpc::ClientContext context;
    v1::SubscribeRequest request;
    request.set_tenant_id(std::string(15, 'x'));
    const auto stream = stub->Subscribe(&context);
    stream->Write(request);
    v1::TimelineProgress message;
    EXPECT_FALSE(stream->Read(&message));
    EXPECT_EQ(stream->Finish().error_code(), grpc::StatusCode::INVALID_ARGUMENT);
  }
  EXPECT_EQ(server->counts().entries, 0u);
}

}  // namespace
}  // namespace helium::broker
