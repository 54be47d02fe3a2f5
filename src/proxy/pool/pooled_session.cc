#include "proxy/pool/pooled_session.h"

#include <sys/socket.h>

#include <boost/asio/post.hpp>

#include "common/auth/random.h"
#include "proxy/pool/conversation.h"
#include "proxy/pool/pool.h"
#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

constexpr const char* kAdminShutdown = "57P01";

std::unexpected<Refusal> no_memory_for_messages(const char* owner) {
  return refuse("53200", std::string("the pool has no memory left for the large messages of this ") + owner);
}

// Returns an empty buffer that is valid until the caller suspends. Stream::write() copies what it cannot send at once.
std::string& scratch_buffer() {
  static thread_local std::string buffer;
  buffer.clear();
  return buffer;
}

// Removes application_name from the startup parameters and returns it, so that clients with different names can share
// connections. Like PostgreSQL 15, it replaces bytes that are not ASCII, whose encoding is unknown.
Settings take_application_name(Greeting& greeting) {
  Settings overrides;
  std::erase_if(greeting.parameters, [&overrides](const auto& parameter) {
    if (parameter.first != "application_name") return false;
    std::ranges::replace_if(overrides[parameter.first] = parameter.second, [](uint8_t c) { return c > '~'; }, '?');
    return true;
  });
  return overrides;
}

class PooledSession : public ServerReceiver, public std::enable_shared_from_this<PooledSession> {
 public:
  using Self = std::shared_ptr<PooledSession>;

  PooledSession(Worker& home, std::unique_ptr<Connection> connection, const Client& client)
      : home_(home),
        shared_(home.shared),
        connection_(std::move(connection)),
        client_(connection_->stream),
        endpoint_(client.greeting.target.id),
        member_(home, client, client_),
        memory_(shared_.message_memory, client.route.project) {}
  ~PooledSession() override { shared_.cancel_keys.remove(cancel_key_); }

  // Logs the client in, and starts the task that serves it.
  Task<> begin(Self self, Settings overrides) {
    const ClientResult<std::string> response = co_await log_in_to_pool(overrides);
    if (!response) {
      co_await connection_->send_refusal(endpoint_, response.error());
      co_return;
    }
    client_.set_deadline(Clock::now() + shared_.wait_timeout());
    co_await client_.write(*response);
    client_.set_deadline(kNever);
    spawn(home_.io, serve(self));
  }

  Task<> on_data(std::string_view bytes) override {
    std::string& to_client = scratch_buffer();
    ClientResult<void> translated = conversation_->from_server(bytes, to_client);
    if (translated) translated = reserve_buffers();
    connection_->usage().egress_bytes.Increment(static_cast<double>(to_client.size()));
    is_responding_ = true;
    const bool is_connected = co_await client_.write(to_client);
    if (!translated) co_await connection_->send_refusal(endpoint_, translated.error());
    is_responding_ = false;
    if (!translated || !is_connected) end();
    if (is_idle()) co_await on_idle();
    ++response_count_;
    responded_.notify_all();
  }

  void on_end() override {
    if (conversation_->is_idle() && !conversation_->is_pinned())
      give_back();
    else
      end();
  }

  // Gives the client a limited time to read the remaining output, like a session that is not pooled.
  void on_disconnect() override {
    if (is_responding_) client_.set_deadline(Clock::now() + shared_.wait_timeout());
  }

 private:
  ClientResult<void> reserve_buffers() {
    const size_t bytes = conversation_->buffer_bytes();
    if (!endpoint_memory_.resize(bytes)) return no_memory_for_messages("endpoint");
    if (!memory_.resize(bytes)) return no_memory_for_messages("project");
    return {};
  }

  Clock::time_point queue_deadline() const {
    return Clock::now() + std::chrono::seconds(shared_.limits.pool_wait_seconds);
  }

  // Returns the messages that complete the login. If the pool has a connection for clients like this one, PostgreSQL
  // has accepted their key and parameters, and the client does not wait for a free connection.
  Task<ClientResult<std::string>> log_in_to_pool(Settings& overrides) {
    std::shared_ptr<const ServerConnection> sample = member_.sample_connection();
    if (!sample) {
      HELIUM_CO_TRY(co_await member_.borrow(overrides, queue_deadline()));
      sample = member_.server();
    }
    link_ = sample->link();
    timeline_ = sample->link()->postgres().timeline;
    Settings reported = sample->state.defaults;
    for (const auto& [name, value] : overrides) reported[name] = value;
    if (member_.server()) member_.give_back();

    wire::MessageWriter out;
    out.authentication_ok();
    for (const auto& [name, value] : reported) out.parameter_status(name, value);
    conversation_.emplace(member_.statements(), std::move(reported), std::move(overrides));
    register_cancel_key();
    co_return std::string(as_text(out.begin('K').raw(as_bytes(cancel_key_)).end().ready_for_query().view()));
  }

  // The client has no backend of its own, so its key begins with a positive number that is too large for a process id.
  void register_cancel_key() {
    CancelKeys::Backend entry;
    entry.key = as_text(auth::random_bytes(kCancelKeyBytes));
    entry.key[0] = static_cast<char>(0x40 | (entry.key[0] & 0x3f));
    entry.cancel_pooled = [&home = home_, session = weak_from_this()](Fd done) {
      spawn(home.io, cancel(session, std::move(done)));
    };
    cancel_key_ = shared_.cancel_keys.add(std::move(entry));
  }

  static Task<> cancel(std::weak_ptr<PooledSession> weak, [[maybe_unused]] Fd done) {
    const Self self = weak.lock();
    if (!self) co_return;
    if (self->is_attached_) {
      const std::shared_ptr<ServerConnection> server = self->member_.server();
      co_await server->cancel();
    } else {
      self->member_.interrupt(refuse(kQueryCanceled, "canceling statement due to user request").error());
    }
  }

  Task<> serve([[maybe_unused]] Self self) {
    using enum Conversation::Needs;
    while (!has_ended_) {
      std::string& out = scratch_buffer();
      const uint64_t responses_seen = response_count_;
      ClientResult<Conversation::Needs> needs = conversation_->advance(out);
      if (const ClientResult<void> reserved = reserve_buffers(); needs && !reserved)
        needs = std::unexpected(reserved.error());
      if (!out.empty() && member_.is_paused()) {
        const ClientResult<void> sent = co_await resume_and_send(out);
        if (!sent) needs = std::unexpected(sent.error());
      } else if (!out.empty()) {
        const std::shared_ptr<ServerConnection> server = member_.server();
        Stream& destination = server ? server->stream() : client_;
        is_sending_ = true;
        co_await destination.write(out);
        is_sending_ = false;
      }
      if (is_idle()) co_await on_idle();
      if (has_ended_) break;

      if (needs == kInput) {
        const std::string_view bytes = co_await client_.read_some();
        if (bytes.empty()) break;
        connection_->usage().ingress_bytes.Increment(static_cast<double>(bytes.size()));
        conversation_->from_client(bytes);
      } else if (needs == kResponses) {
        if (response_count_ == responses_seen) co_await responded_.wait(kNever);
      } else if (needs == kServer) {
        const ClientResult<void> attached = co_await attach();
        if (!attached) needs = std::unexpected(attached.error());
      } else if (needs == kNothing) {
        break;
      }
      if (needs) continue;
      if (!is_responding_) co_await connection_->send_refusal(endpoint_, needs.error());
      end();
    }
    // The client may still wait for responses. PostgreSQL sends them, rolls back any open transaction and exits.
    if (is_attached_) {
      member_.server()->state.is_reusable = false;
      ::shutdown(member_.server()->stream().descriptor(), SHUT_WR);
    }
  }

  // Gets a server connection for the client's next request, or rejects that request. An error ends the session.
  Task<ClientResult<void>> attach() {
    ClientResult<void> borrowed = co_await member_.borrow(conversation_->overrides(), queue_deadline());
    if (!borrowed) {
      Refusal& refusal = borrowed.error();
      refusal.response.clear();  // it may contain the messages of a login
      const bool may_continue = refusal.sqlstate == kQueryCanceled || refusal.sqlstate == kTooManyConnections ||
                                (refusal.sqlstate == kCannotConnectNow && shared_.directory.route(endpoint_));
      if (!may_continue) co_return borrowed;
      std::string error;
      conversation_->reject(refusal, error);
      co_await client_.write(error);
      co_return ClientResult<void>();
    }
    ServerConnection& server = *member_.server();
    if (!server.state.sends_reports)
      co_return refuse(kFeatureNotSupported,
                       "the endpoint's PostgreSQL server does not report session state to the pool",
                       "Restart the endpoint, or connect without -pooler.");
    if (link_.lock() != server.link()) {
      HELIUM_CO_TRY(check_new_compute(server.link()));
    }
    conversation_->attach(server.state, member_.is_same_session());
    server.receiver = shared_from_this();
    is_attached_ = true;
    co_return ClientResult<void>();
  }

  // A session that is not pooled ends with its compute. A pooled one continues only if a new login would reach the
  // same data from the same address.
  ClientResult<void> check_new_compute(const Endpoints::Link& link) {
    if (link->postgres().timeline != timeline_)
      return refuse(kAdminShutdown, "terminating connection because the branch has been reset or restored");
    if (const Result<wire::Route> route = shared_.directory.route(endpoint_);
        route && !route->allows(connection_->address))
      return refuse(kNotAuthorized, "this IP address is no longer allowed to connect to this endpoint");
    link_ = link;
    return {};
  }

  // Sends the next request of a pinned client.
  Task<ClientResult<void>> resume_and_send(std::string messages) {
    const std::shared_ptr<ServerConnection> server = member_.server();
    is_sending_ = true;
    const bool is_running = co_await member_.resume(Clock::now() + shared_.wait_timeout());
    if (is_running) co_await server->stream().write(messages);
    is_sending_ = false;
    if (is_running) co_return ClientResult<void>();
    co_return refuse(kAdminShutdown,
                     "terminating connection because the endpoint has stopped, and the session's state is lost");
  }

  bool is_idle() const { return is_attached_ && !is_sending_ && !is_responding_ && conversation_->is_idle(); }

  // Gives the connection back, unless the client is pinned. The server has read everything, so the write does not wait.
  Task<> on_idle() {
    const std::shared_ptr<ServerConnection> server = member_.server();
    const std::string check = conversation_->begin_check();
    if (!check.empty())
      co_await server->stream().write(check);
    else if (conversation_->is_pinned())
      member_.pause();
    else
      give_back();
  }

  void give_back() {
    if (std::exchange(is_attached_, false)) conversation_->detach();
    if (member_.server()) member_.give_back();
  }

  void end() {
    has_ended_ = true;
    give_back();
    client_.shut_down();
    responded_.notify_all();
  }

  Worker& home_;
  Shared& shared_;
  const std::unique_ptr<Connection> connection_;
  Stream& client_;
  const std::string endpoint_;
  PoolMember member_;
  MemoryBudget::Share memory_, endpoint_memory_{member_.message_memory(), ""};
  std::optional<Conversation> conversation_;
  std::string cancel_key_, timeline_;
  std::weak_ptr<AgentLink> link_;  // of the compute that the client used last

  bool is_attached_ = false;
  // The connection stays with this client during a write in either direction, which may have to wait.
  bool is_sending_ = false, is_responding_ = false;
  bool has_ended_ = false;
  uint64_t response_count_ = 0;
  Signal responded_;
};

Task<> begin_pooled_session(Worker& home, std::unique_ptr<Connection> connection, Client client) {
  Settings overrides = take_application_name(client.greeting);
  const auto session = std::make_shared<PooledSession>(home, std::move(connection), client);
  co_await session->begin(session, std::move(overrides));
}

}  // namespace

void start_pooled_session(Worker& worker, std::unique_ptr<Connection> connection, Client client) {
  Worker& home = home_of(worker, client.greeting.target.id);
  if (&home != &worker) connection->stream.move_to(home.io);
  spawn(home.io, begin_pooled_session(home, std::move(connection), std::move(client)));
}

}  // namespace helium::proxy
