#include "broker/server.h"

#include <fcntl.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/server_posix.h>

#include "broker/acceptor.h"
#include "broker/broker.grpc.pb.h"
#include "common/auth/identity.h"
#include "common/base/cluster_identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/broker_client/message.h"

namespace helium::broker {
namespace {

constexpr int kMessageSizeMax = 64 * 1024;  // Real messages have about 150 bytes.
constexpr int kKeepaliveMs = 5000;          // A dead peer is detected within twice this time.

// The result of authenticating the client of a stream. It must not outlive the stream.
struct StreamPeer {
  grpc::Status auth_status;
  std::optional<auth::Claims> claims{};
  std::unique_ptr<auth::TokenWatch> watch{};
};

// Remembers the peer of each socket that was given to gRPC, which names such a connection "fd:NUMBER". gRPC closes a
// socket only after its last call has ended, so a call never finds the entry of a later connection.
class PeerTable {
 public:
  void add(int socket, const auth::Peer& peer) {
    const MutexLock lock(mutex_);
    peers_["fd:" + std::to_string(socket)] = peer;
  }
  auth::Peer find(const std::string& name) const {
    const MutexLock lock(mutex_);
    const auto found = peers_.find(name);
    return found == peers_.end() ? auth::Peer{.is_remote = true} : found->second;
  }

 private:
  mutable Mutex mutex_;
  std::map<std::string, auth::Peer> peers_ GUARDED_BY(mutex_);
};

StreamPeer authenticate_peer(grpc::CallbackServerContext& context, const PeerTable& peers, auth::Action action) {
  const auto& metadata = context.client_metadata();
  const auto metadata_value = [&](const char* key) {
    const auto found = metadata.find(key);
    return found == metadata.end() ? std::string() : std::string(found->second.data(), found->second.size());
  };
  const ClusterIdentity client_cluster{metadata_value(kClusterIdName), decode_dir(metadata_value(kClusterDirName))};
  const Status same = check_same_cluster(own_cluster(), client_cluster, "this storage broker");
  if (!same) return {{grpc::StatusCode::FAILED_PRECONDITION, same.error().full_text()}};
  const Result<auth::Caller> caller = auth::authenticate(metadata_value(kTokenMetadata), peers.find(context.peer()));
  if (!caller) return {{grpc::StatusCode::UNAUTHENTICATED, caller.error().full_text()}};
  if (const Status allowed = caller->authorize(action); !allowed)
    return {{grpc::StatusCode::PERMISSION_DENIED, allowed.error().full_text()}};
  return {grpc::Status::OK, caller->claims,
          std::make_unique<auth::TokenWatch>(*caller, [&context] { context.TryCancel(); })};
}

// Handles one publisher's stream, reading messages until the stream ends.
class PublishReactor final : public grpc::ServerBidiReactor<v1::TimelineProgress, v1::PublishReply> {
 public:
  PublishReactor(Hub& hub, StreamPeer peer) : hub_(hub), peer_(std::move(peer)) {
    if (!peer_.auth_status.ok()) {
      Finish(peer_.auth_status);
      return;
    }
    StartSendInitialMetadata();  // The metadata lets the publisher see that the broker has accepted the stream.
    StartRead(&message_);
  }
  void OnReadDone(bool ok) override {
    if (!ok) {
      Finish(grpc::Status::OK);
      return;
    }
    const auto progress = from_message(message_);
    if (!progress) {
      Finish({grpc::StatusCode::INVALID_ARGUMENT, progress.error().message});
      return;
    }
    if (peer_.claims && peer_.claims->number != progress->safekeeper_id) {
      Finish({grpc::StatusCode::PERMISSION_DENIED, "a safekeeper may publish only its own progress"});
      return;
    }
    hub_.publish(*progress);
    StartRead(&message_);
  }
  void OnDone() override { delete this; }

 private:
  Hub& hub_;
  const StreamPeer peer_;
  v1::TimelineProgress message_;
};

// Handles one subscriber's stream. The object lives until OnDone(), or slightly longer if the hub is about to wake it.
class SubscribeReactor final : public grpc::ServerBidiReactor<v1::SubscribeRequest, v1::TimelineProgress>,
                               public Wakeable,
                               public std::enable_shared_from_this<SubscribeReactor> {
 public:
  explicit SubscribeReactor(Hub& hub) : hub_(hub) {}

  void start(StreamPeer peer) {
    self_ = shared_from_this();
    watch_ = std::move(peer.watch);
    if (!peer.auth_status.ok()) {
      finish(peer.auth_status);
      return;
    }
    auto id = hub_.subscribe(weak_from_this());
    if (!id) {
      finish({grpc::StatusCode::RESOURCE_EXHAUSTED, id.error().message});
      return;
    }
    {
      const MutexLock lock(mutex_);
      id_ = *id;
    }
    StartSendInitialMetadata();
    StartRead(&request_);
  }

  // Only the end of the reads ends the stream, so no read starts after Finish(). A cancellation ends them too.
  void OnReadDone(bool ok) override {
    MutexLock lock(mutex_);
    const grpc::Status applied = ok ? apply_request() : grpc::Status::CANCELLED;
    end_status_ = applied;
    lock.unlock();
    write_next();
    if (applied.ok()) StartRead(&request_);
  }

  void wake() override { write_next(); }
  void OnWriteDone(bool ok) override {
    {
      const MutexLock lock(mutex_);
      writing_ = false;
      has_write_failed_ |= !ok;
    }
    write_next();
  }
  void OnDone() override {
    watch_.reset();
    {
      const MutexLock lock(mutex_);
      if (id_ != 0) hub_.unsubscribe(id_);
    }
    self_.reset();  // This may delete the reactor, because self_ can be the last reference to it.
  }

 private:
  grpc::Status apply_request() REQUIRES(mutex_) {
    const auto filter = parse_subscription_filter(request_);
    if (!filter) return {grpc::StatusCode::INVALID_ARGUMENT, filter.error().message};
    if (request_.removes())
      hub_.remove_filter(id_, *filter);
    else if (const Status added = hub_.add_filter(id_, *filter); !added)
      return {grpc::StatusCode::RESOURCE_EXHAUSTED, added.error().message};
    return grpc::Status::OK;
  }

  void finish(grpc::Status status) {
    {
      const MutexLock lock(mutex_);
      if (finished_) return;
      finished_ = true;
    }
    Finish(std::move(status));
  }

  // Starts the next write, or finishes a canceled stream. Only one operation runs at a time. The thread that sets
  // writing_ or finished_ starts that operation, after releasing the lock.
  void write_next() {
    grpc::Status end;
    {
      const MutexLock lock(mutex_);
      if (writing_ || finished_) return;
      end = end_status_;
      if (end.ok()) {
        if (has_write_failed_) return;
        const auto progress = hub_.next_update(id_);
        if (!progress) return;
        message_ = to_message(*progress);
        writing_ = true;
      }
    }
    if (end.ok()) {
      StartWrite(&message_);
    } else {
      finish(end);
    }
  }

  Hub& hub_;
  std::shared_ptr<SubscribeReactor> self_;
  std::unique_ptr<auth::TokenWatch> watch_;
  Mutex mutex_;
  Hub::SubscriberId id_ GUARDED_BY(mutex_) = 0;
  bool writing_ GUARDED_BY(mutex_) = false;
  bool has_write_failed_ GUARDED_BY(mutex_) = false;
  grpc::Status end_status_ GUARDED_BY(mutex_);  // It is OK until the reads have ended.
  v1::SubscribeRequest request_;                // It belongs to the pending read.
  bool finished_ GUARDED_BY(mutex_) = false;
  // The message being sent. It is not guarded by the mutex, because it belongs to the thread that sets writing_, and
  // then to the pending write.
  v1::TimelineProgress message_;
};

class Service final : public v1::Broker::CallbackService {
 public:
  Service(Hub& hub, const PeerTable& peers) : hub_(hub), peers_(peers) {}
  grpc::ServerBidiReactor<v1::TimelineProgress, v1::PublishReply>* Publish(
      grpc::CallbackServerContext* context) override {
    return new PublishReactor(hub_, authenticate_peer(*context, peers_, auth::Action::kPublish));
  }
  grpc::ServerBidiReactor<v1::SubscribeRequest, v1::TimelineProgress>* Subscribe(
      grpc::CallbackServerContext* context) override {
    const auto reactor = std::make_shared<SubscribeReactor>(hub_);
    reactor->start(authenticate_peer(*context, peers_, auth::Action::kSubscribe));
    return reactor.get();  // The reactor keeps itself alive through self_.
  }

 private:
  Hub& hub_;
  const PeerTable& peers_;
};

}  // namespace

struct BrokerServer::Impl {
  explicit Impl(Hub::Limits limits) : hub(limits), service(hub, peers) {}
  Hub hub;
  PeerTable peers;
  Service service;
  std::unique_ptr<grpc::Server> server;
  uint16_t port = 0;
  std::unique_ptr<Acceptor> acceptor;
};

Result<std::unique_ptr<BrokerServer>> BrokerServer::start(const HostPort& address, Hub::Limits limits) {
  configure_grpc();
  Result<Fd> listener = tcp_listen(address);
  if (!listener) {
    return fail(ErrorCode::kIo, "could not listen on " + to_string(address) + ": the address is in use or is not local",
                "Choose another address with --listen.");
  }
  auto impl = std::make_unique<Impl>(limits);
  impl->port = local_port(*listener);
  grpc::ServerBuilder builder;
  builder.AddChannelArgument(GRPC_ARG_HTTP2_BDP_PROBE, 0);
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_TIME_MS, kKeepaliveMs);
  builder.AddChannelArgument(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, kKeepaliveMs);
  builder.AddChannelArgument(GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS, kKeepaliveMs / 2);
  builder.SetMaxReceiveMessageSize(kMessageSizeMax);
  builder.RegisterService(&impl->service);
  impl->server = builder.BuildAndStart();
  if (!impl->server) return fail(ErrorCode::kIo, "could not start the gRPC server");
  impl->acceptor = std::make_unique<Acceptor>(std::move(*listener), [&self = *impl](Fd socket, const auth::Peer& peer) {
    self.peers.add(socket.get(), peer);
    ::fcntl(socket.get(), F_SETFL, O_NONBLOCK);
    grpc::AddInsecureChannelFromFd(self.server.get(), socket.release());
  });
  return std::unique_ptr<BrokerServer>(new BrokerServer(std::move(impl)));
}

BrokerServer::BrokerServer(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
BrokerServer::~BrokerServer() { stop(); }

uint16_t BrokerServer::port() const { return impl_->port; }
Hub::Counts BrokerServer::counts() const { return impl_->hub.counts(); }

void BrokerServer::stop() {
  impl_->acceptor.reset();
  // The deadline "now" makes gRPC cancel all streams immediately. A grace period would be useless, because the streams
  // never end by themselves.
  impl_->server->Shutdown(std::chrono::system_clock::now());
  impl_->server->Wait();
}

}  // namespace helium::broker
