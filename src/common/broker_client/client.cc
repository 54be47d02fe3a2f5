#include "common/broker_client/client.h"

#include <fcntl.h>
#include <grpcpp/create_channel_posix.h>
#include <grpcpp/grpcpp.h>

#include <algorithm>
#include <filesystem>
#include <list>
#include <map>
#include <set>
#include <sstream>
#include <thread>
#include <vector>

#include "broker/broker.grpc.pb.h"
#include "common/auth/identity.h"
#include "common/auth/transport.h"
#include "common/base/cluster_identity.h"
#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/base/threads/thread.h"
#include "common/broker_client/message.h"
#include "common/io/root_helper.h"

namespace helium::broker {
namespace {

using std::chrono::milliseconds;
constexpr Backoff kReconnectBackoff{milliseconds(50), milliseconds(1000)};
constexpr int kKeepaliveIntervalMs = 5000;
// The timeout for connecting to the broker. It also limits how long stop() waits for a connection attempt.
constexpr milliseconds kConnectTimeout{500};

using StreamFunction = std::function<grpc::Status(v1::Broker::Stub&, grpc::ClientContext&)>;

// Opens a connection and runs `run_stream` on it. The socket is connected here and not by gRPC, so that the server
// can be checked before the token is sent.
grpc::Status with_connection(const HostPort& broker, grpc::ClientContext& context, const StreamFunction& run_stream) {
  const auth::ClientToken pass = auth::own_client_token();
  Result<auth::Channel> channel = auth::connect_to_daemon(broker, pass, kConnectTimeout);
  Result<Fd> socket = channel ? auth::plain_socket_for(std::move(*channel)) : fail(channel.error());
  if (!socket) return {grpc::StatusCode::UNAVAILABLE, socket.error().full_text()};
  if (!pass.token.empty()) context.AddMetadata(kTokenMetadata, pass.token);
  ::fcntl(socket->get(), F_SETFL, O_NONBLOCK);
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, kKeepaliveIntervalMs);
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, kKeepaliveIntervalMs);
  arguments.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);  // 0 removes the limit on keepalive pings.
  arguments.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);  // Small messages need no pings that measure the bandwidth.
  v1::Broker::Stub stub(grpc::CreateCustomInsecureChannelFromFd(to_string(broker), socket->release(), arguments));
  return run_stream(stub, context);
}

// The streams to one broker. Each connection has its own thread, which opens a stream, uses it until it breaks, waits,
// and reconnects.
struct BrokerLink {
  using Key = std::pair<TenantTimelineId, uint64_t>;

  BrokerLink(const HostPort& broker, BrokerClient::OnProgress callback)
      : address(broker), on_progress(std::move(callback)) {
    configure_grpc();
    grpc_init();  // Otherwise gRPC would initialize and shut down for every connection.
    if (on_progress)
      threads.emplace_back(
          [this] { keep_connected("subscribe", std::bind_front(&BrokerLink::subscribe_stream, this)); });
  }
  ~BrokerLink() {
    stop();
    grpc_shutdown();
  }

  const HostPort address;
  const BrokerClient::OnProgress on_progress;

  Mutex mutex;
  CondVar changed;
  bool stopping GUARDED_BY(mutex) = false;
  // The contexts of the open streams, which stop() cancels.
  std::set<grpc::ClientContext*> open_contexts GUARDED_BY(mutex);
  // The last value of each key, which is resent after a reconnect.
  std::map<Key, TimelineProgress> published GUARDED_BY(mutex);
  std::set<Key> unsent GUARDED_BY(mutex);
  std::list<std::thread> threads GUARDED_BY(mutex);
  bool publisher_started GUARDED_BY(mutex) = false;
  std::set<TenantTimelineId> subscribed GUARDED_BY(mutex), unsent_subscriptions GUARDED_BY(mutex);

  void publish(const TimelineProgress& progress);
  void forget(const Key& key);
  void set_subscribed(const TenantTimelineId& id, bool is_subscribed);
  void stop();

  // Calls `run_stream` with a new connection and a context registered in `open_contexts`, repeatedly until stop().
  // `run_stream` returns the final status of its stream.
  void keep_connected(const char* purpose, const StreamFunction& run_stream);
  grpc::Status publish_stream(v1::Broker::Stub& stub, grpc::ClientContext& context);
  grpc::Status subscribe_stream(v1::Broker::Stub& stub, grpc::ClientContext& context);
  // Uses a stream until it breaks. It removes each key from `pending`, and sends what `encode` returns for it. Both are
  // used under the mutex. A second thread passes the replies to `receive`, and so also detects a broken stream.
  template <typename Request, typename Reply>
  grpc::Status exchange(grpc::ClientReaderWriter<Request, Reply>& stream, grpc::ClientContext& context, auto* pending,
                        const auto& encode, const auto& receive);
};

void BrokerLink::keep_connected(const char* purpose, const StreamFunction& run_stream) {
  milliseconds backoff = kReconnectBackoff.first;
  bool outage_logged = false;  // Log once per outage, not once per attempt.
  MutexLock lock(mutex);
  while (!stopping) {
    grpc::ClientContext context;
    if (const ClusterIdentity& cluster = own_cluster(); cluster.is_known()) {
      context.AddMetadata(kClusterIdName, cluster.id);
      context.AddMetadata(kClusterDirName, encode_dir(cluster.dir));
    }
    open_contexts.insert(&context);
    lock.unlock();
    const auto start_time = std::chrono::steady_clock::now();
    const grpc::Status status = with_connection(address, context, run_stream);
    const bool was_stable = std::chrono::steady_clock::now() - start_time > kReconnectBackoff.max;
    lock.lock();
    open_contexts.erase(&context);
    if (stopping) return;
    if (was_stable) {
      backoff = kReconnectBackoff.first;
      outage_logged = false;
    }
    if (!outage_logged) {
      log::info("not connected to the storage broker, retrying",
                {{"purpose", purpose}, {"broker", to_string(address)}, {"reason", status.error_message()}});
      outage_logged = true;
    }
    changed.wait_for(lock, backoff, [&]() REQUIRES(mutex) { return stopping; });
    backoff = kReconnectBackoff.next(backoff);
  }
}

void BrokerLink::publish(const TimelineProgress& progress) {
  const Key key{progress.id, progress.safekeeper_id};
  {
    const MutexLock lock(mutex);
    if (stopping) return;
    published[key] = progress;
    unsent.insert(key);
    if (!publisher_started) {
      publisher_started = true;
      threads.emplace_back([this] { keep_connected("publish", std::bind_front(&BrokerLink::publish_stream, this)); });
    }
  }
  changed.notify_all();
}

void BrokerLink::forget(const Key& key) {
  const MutexLock lock(mutex);
  published.erase(key);
  unsent.erase(key);
}

template <typename Request, typename Reply>
grpc::Status BrokerLink::exchange(grpc::ClientReaderWriter<Request, Reply>& stream, grpc::ClientContext& context,
                                  auto* pending, const auto& encode, const auto& receive) {
  bool broken = false;  // Guarded by mutex.
  auto reader = start_thread([&] {
    for (Reply reply; stream.Read(&reply);) receive(reply);
    const MutexLock lock(mutex);
    broken = true;
    changed.notify_all();
  });
  // Without that thread, the caller reconnects, as it does when the broker is unreachable.
  while (reader) {
    MutexLock lock(mutex);
    changed.wait(lock, [&]() REQUIRES(mutex) { return stopping || broken || !pending->empty(); });
    if (stopping || broken) break;
    const Request request = encode(pending->extract(pending->begin()).value());
    lock.unlock();
    if (!stream.Write(request)) break;
  }
  context.TryCancel();
  if (reader) reader->join();
  return stream.Finish();
}

grpc::Status BrokerLink::publish_stream(v1::Broker::Stub& stub, grpc::ClientContext& context) {
  MutexLock lock(mutex);
  for (const auto& [key, progress] : published) unsent.insert(key);
  lock.unlock();
  const auto encode = [this](const Key& key) REQUIRES(mutex) { return to_message(published.at(key)); };
  return exchange(*stub.Publish(&context), context, &unsent, std::cref(encode), [](const v1::PublishReply&) {});
}

grpc::Status BrokerLink::subscribe_stream(v1::Broker::Stub& stub, grpc::ClientContext& context) {
  MutexLock lock(mutex);
  unsent_subscriptions = subscribed;
  lock.unlock();
  const auto encode = [this](const TenantTimelineId& id) REQUIRES(mutex) {
    v1::SubscribeRequest request = make_subscribe_request(id);
    request.set_removes(!subscribed.contains(id));
    return request;
  };
  return exchange(*stub.Subscribe(&context), context, &unsent_subscriptions, std::cref(encode),
                  [this](const v1::TimelineProgress& message) {
                    if (const auto progress = from_message(message)) on_progress(*progress);
                  });
}

void BrokerLink::set_subscribed(const TenantTimelineId& id, bool is_subscribed) {
  const MutexLock lock(mutex);
  if (stopping || (is_subscribed ? !subscribed.insert(id).second : subscribed.erase(id) == 0)) return;
  unsent_subscriptions.insert(id);
  changed.notify_all();
}

void BrokerLink::stop() {
  std::list<std::thread> threads_to_join;
  {
    const MutexLock lock(mutex);
    stopping = true;
    for (grpc::ClientContext* context : open_contexts) context->TryCancel();
    threads_to_join = std::move(threads);
  }
  changed.notify_all();
  for (std::thread& thread : threads_to_join) thread.join();
}

// Returns an empty set if the file is missing or damaged.
std::set<HostPort> read_broker_list() {
  std::istringstream lines(read_granted_file(std::filesystem::path(own_cluster().dir) / "brokers").value_or(""));
  std::set<HostPort> brokers;
  for (std::string line; std::getline(lines, line);) {
    const Result<HostPort> address = parse_host_port(line);
    if (!address) return {};
    brokers.insert(*address);
  }
  return brokers;
}

}  // namespace

struct BrokerClient::Impl {
  // Connects to the brokers that are new, and disconnects from those that are not listed. An empty set has no effect.
  void use_brokers(const std::set<HostPort>& brokers) {
    if (brokers.empty()) return;
    std::vector<std::unique_ptr<BrokerLink>> ended;  // They are destroyed after the lock, because that takes time.
    const MutexLock lock(mutex);
    for (const HostPort& address : brokers) {
      if (links.contains(address)) continue;
      auto link = std::make_unique<BrokerLink>(address, on_progress);
      if (!links.empty()) copy_values(*links.begin()->second, *link);  // All links have the same.
      links[address] = std::move(link);
    }
    for (auto each = links.begin(); each != links.end();) {
      if (!brokers.contains(each->first)) ended.push_back(std::move(each->second));
      each = each->second ? std::next(each) : links.erase(each);
    }
  }

  static void copy_values(BrokerLink& from, BrokerLink& to) {
    const MutexLock lock(from.mutex);
    for (const auto& [key, progress] : from.published) to.publish(progress);
    for (const TenantTimelineId& id : from.subscribed) to.set_subscribed(id, true);
  }

  OnProgress on_progress;
  Mutex mutex;
  std::map<HostPort, std::unique_ptr<BrokerLink>> links GUARDED_BY(mutex);
  PeriodicTask list_reader;  // It is the last member, so it stops first.
};

BrokerClient::BrokerClient(HostPort broker, OnProgress on_progress) : impl_(std::make_unique<Impl>()) {
  if (on_progress)
    impl_->on_progress = [mutex = std::make_shared<Mutex>(),
                          on_progress = std::move(on_progress)](const TimelineProgress& progress) {
      const MutexLock lock(*mutex);
      on_progress(progress);
    };
  impl_->use_brokers({broker});
  if (!auth::has_nodes() || own_cluster().dir.empty()) return;
  impl_->list_reader = PeriodicTask(milliseconds(500), PeriodicTask::FirstRun::kImmediately,
                                    [impl = impl_.get()] { impl->use_brokers(read_broker_list()); });
}

BrokerClient::~BrokerClient() { stop(); }

void BrokerClient::stop() {
  impl_->list_reader = PeriodicTask();
  // A callback may still call publish(), so the links end outside the lock.
  std::map<HostPort, std::unique_ptr<BrokerLink>> ended;
  const MutexLock lock(impl_->mutex);
  ended.swap(impl_->links);
}

void BrokerClient::publish(const TimelineProgress& progress) {
  const MutexLock lock(impl_->mutex);
  for (const auto& [address, link] : impl_->links) link->publish(progress);
}

void BrokerClient::forget(const TenantTimelineId& id, uint64_t safekeeper_id) {
  const MutexLock lock(impl_->mutex);
  for (const auto& [address, link] : impl_->links) link->forget({id, safekeeper_id});
}

void BrokerClient::subscribe(const TenantTimelineId& id) {
  const MutexLock lock(impl_->mutex);
  for (const auto& [address, link] : impl_->links) link->set_subscribed(id, true);
}

void BrokerClient::unsubscribe(const TenantTimelineId& id) {
  const MutexLock lock(impl_->mutex);
  for (const auto& [address, link] : impl_->links) link->set_subscribed(id, false);
}

}  // namespace helium::broker
