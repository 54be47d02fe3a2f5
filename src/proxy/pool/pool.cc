#include "proxy/pool/pool.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/post.hpp>
#include <charconv>
#include <map>
#include <unordered_map>
#include <vector>

#include "proxy/pool/lending.h"
#include "proxy/routing/point_in_time.h"
#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::seconds kPoolTick{1};
constexpr std::chrono::seconds kIdleConnectionTimeout{60};
// Connections are replaced after this time, so that changes to CONNECT privileges and default settings take effect.
constexpr std::chrono::minutes kConnectionLifetime{10};
constexpr size_t kInitialPoolSize = 4;  // until the first connection has reported max_connections

// Returns how many connections a pool may have. The others remain for superusers, the agent and direct clients.
size_t pool_size_for(size_t max_connections) {
  constexpr size_t kReservedMin = 5;
  const size_t reserved = std::max(kReservedMin, (max_connections + 9) / 10);
  return max_connections > reserved ? max_connections - reserved : 1;
}

bool is_usable(const ServerConnection& server) {
  return !server.is_closed() && server.link()->is_open() && !server.link()->has_ended();
}

std::string pool_key(const Target& target) { return target.id + target.lsn + target.timestamp; }

std::string group_key(const Client& client) {
  std::string key = fmt::format("{} {} {} {} {}", client.route.timeline, client.role_oid, client.has_token,
                                client.is_anonymous, auth::format_verifier(client.verifier));
  for (const auto& [name, value] : client.greeting.parameters)
    key.append(kZeroByte).append(name).append(kZeroByte).append(value);
  return key;
}

}  // namespace

struct PoolGroup : std::enable_shared_from_this<PoolGroup> {
  Lending::Id id = 0;
  Client client;  // the credentials with which connections are opened
  std::weak_ptr<ServerConnection> last_opened;
};

class Pool : public std::enable_shared_from_this<Pool> {
 public:
  using Id = Lending::Id;
  using Self = std::shared_ptr<Pool>;  // Each task of the pool holds one, which keeps the pool alive.

  Pool(Worker& worker, const Client& client)
      : worker(worker),
        usage(worker.shared.metrics.usage(client.greeting.target.id, client.route)),
        // One endpoint gets half of its project's share, so that a development branch cannot take all of it.
        statements((size_t{worker.shared.limits.statement_megabytes} << 20) / 8, worker.shared.statement_memory,
                   client.route.project),
        lending(std::min<size_t>(kInitialPoolSize, worker.shared.limits.pool_size)) {}

  static Self of(Worker& worker, const Client& client) {
    const std::string key = pool_key(client.greeting.target);
    Self& pool = worker.pools[key];
    if (pool) return pool;
    pool = std::make_shared<Pool>(worker, client);
    spawn(worker.io, pool->maintain(pool, key, client.greeting.target.id));
    return pool;
  }

  std::shared_ptr<PoolGroup> group_of(const Client& client) {
    std::shared_ptr<PoolGroup>& group = groups_by_key_[group_key(client)];
    // Each login at a point in time depends on the route, which may have changed since the group's first client came.
    if (group && client.greeting.target.is_point_in_time()) group->client.route = client.route;
    if (group) return group;
    group = std::make_shared<PoolGroup>();
    groups_[group->id = ++last_id] = group.get();
    group->client = client;
    group->client.route.tokens = {};  // it can be large, and only authentication needs it
    group->client.greeting.minor_version = 0;
    group->client.greeting.parameters.emplace_back(kPooledParameter, client.has_token ? "tokens" : "on");
    // The role may have become a superuser by the time that a connection is opened, so log_in() must check again.
    group->client.role_is_from_copy = true;
    return group;
  }

  void dispatch() {
    while (const std::optional<Lending::Action> action = lending.next_action()) {
      if (action->kind == Lending::Action::Kind::kOpen) {
        const std::shared_ptr<PoolGroup> group = groups_.at(action->group)->shared_from_this();
        spawn(worker.io, open(shared_from_this(), group, action->connection));
      } else if (action->kind == Lending::Action::Kind::kClose) {
        connections_.extract(action->connection).mapped().server->close();
      } else {
        PoolMember& member = *members.at(action->client);
        member.connection_id_ = action->connection;
        member.server_ = lend(action->connection);
        member.served_.notify_all();
      }
    }
    report(usage->pool_connections, reported_connections_, lending.connection_count());
    report(usage->pool_waiting_clients, reported_waiters_, lending.waiter_count());
  }

  void give_back(Id id) {
    Entry& entry = connections_.at(id);
    entry.server->receiver.reset();
    entry.idle_since = Clock::now();
    if (entry.server->state.is_reusable && entry.idle_since < entry.expires_at)
      lending.on_returned(entry.group->id, id, entry.server->state.user);
    else
      remove(id);
    dispatch();
  }

  void remove_state_of(Id group, Id user) {
    const std::optional<Id> id = lending.take_connection_of(group, user);
    if (id) spawn(worker.io, clean(shared_from_this(), *id, lend(*id)));
  }

  void close_idle(Clock::duration idle_time) {
    const Clock::time_point now = Clock::now();
    std::vector<Id> unwanted;
    for (const auto& [id, entry] : connections_) {
      if (entry.idle_since != kNever && (now - entry.idle_since >= idle_time || now >= entry.expires_at))
        unwanted.push_back(id);
    }
    for (const Id id : unwanted) remove(id);
    dispatch();
  }

  Worker& worker;
  const std::shared_ptr<Usage> usage;
  StatementStore statements;
  // Its only owner may use a quarter, which is half of the project's share of Shared::message_memory.
  MemoryBudget message_memory{size_t{worker.shared.limits.statement_megabytes} << 19};
  Lending lending;
  std::unordered_map<Id, PoolMember*> members;
  Id last_id = 0;  // of a group or a member

 private:
  struct Entry {
    std::shared_ptr<ServerConnection> server;
    std::shared_ptr<PoolGroup> group;
    Clock::time_point expires_at, idle_since;  // idle_since is kNever while the connection is lent
  };

  static void report(prometheus::Gauge& gauge, size_t& reported, size_t count) {
    if (count != reported) gauge.Increment(static_cast<double>(count) - static_cast<double>(reported));
    reported = count;
  }

  std::shared_ptr<ServerConnection> lend(Id id) {
    Entry& entry = connections_.at(id);
    entry.idle_since = kNever;
    return entry.server;
  }

  void remove(Id id) {
    const auto node = connections_.extract(id);
    node.mapped().server->close();
    lending.on_closed(node.mapped().group->id, id);
  }

  // A gated route announces a move of the compute to another node. Each connection then ends with its transaction, so
  // that the compute can stop, and clients wait for connections to the new one.
  void expire_connections_if_gated(const std::string& endpoint) {
    if (connections_.empty() || !worker.shared.directory.uses_relay()) return;
    const Result<wire::Route> route = worker.shared.directory.route(endpoint);
    if (!route || !route->gated) return;
    for (auto& [id, entry] : connections_) entry.expires_at = Clock::now();
  }

  Task<> maintain([[maybe_unused]] Self self, std::string key, std::string endpoint) {
    do {
      co_await sleep_for(kPoolTick);
      lending.on_retry_time();
      expire_connections_if_gated(endpoint);
      // A proxy that has been replaced shares max_connections with its successor.
      close_idle(worker.shared.is_draining ? kPoolTick : kIdleConnectionTimeout);
      std::erase_if(groups_by_key_, [this](const auto& each) {
        return each.second.use_count() == 1 && groups_.erase(each.second->id) == 1;
      });
    } while (!groups_.empty());
    worker.pools.erase(key);
  }

  Task<> open(Self self, std::shared_ptr<PoolGroup> group, Id id) {
    const ClientResult<std::shared_ptr<ServerConnection>> server = co_await connect(self, group->client, id);
    if (server) {
      connections_[id] = Entry{*server, group, Clock::now() + kConnectionLifetime, Clock::now()};
      group->last_opened = *server;
      lending.on_opened(group->id, id);
    } else {
      for (const Id client : lending.on_open_failed(group->id)) members.at(client)->interrupt(server.error());
    }
    dispatch();
  }

  Task<ClientResult<std::shared_ptr<ServerConnection>>> connect(Self self, const Client& client, Id id) {
    const auto log_in_to_target = client.greeting.target.is_point_in_time() ? log_in_at_point_in_time : log_in;
    HELIUM_CO_ASSIGN(Backend backend, co_await log_in_to_target(worker, client));
    const auto server = std::make_shared<ServerConnection>(worker, std::move(backend));
    const AgentLink::BusyGuard busy(*server->link());
    usage->logins.Increment();
    const Clock::time_point deadline = Clock::now() + worker.shared.wait_timeout();
    spawn(worker.io, read(self, server, id));

    size_t max_connections = 0;
    const ServerConnection::OnMessage read_value = [&max_connections](char type, std::string_view payload) {
      constexpr size_t kValueAt = 2 + 4;  // after the number of columns and the length
      if (type == 'D' && payload.size() > kValueAt)
        std::from_chars(payload.data() + kValueAt, payload.data() + payload.size(), max_connections);
      return ClientResult<void>();
    };
    std::string show;
    append_message(show, 'Q', {"SHOW max_connections", kZeroByte});
    const std::string_view nothing;  // the login ends with a ReadyForQuery of its own
    ClientResult<void> outcome = co_await server->request(nothing, read_value, deadline);
    if (outcome) outcome = co_await server->request(show, read_value, deadline);
    if (!outcome) {
      server->close();
      co_return refuse(kCannotConnectNow, "could not open a connection for the pool: " + outcome.error().message);
    }
    lending.set_limit(std::min<size_t>(pool_size_for(max_connections), worker.shared.limits.pool_size));
    co_return server;
  }

  // A connection that ends while it is lent stays in the pool until it is given back.
  Task<> read([[maybe_unused]] Self self, std::shared_ptr<ServerConnection> server, Id id) {
    co_await server->read(server);
    server->state.statements.clear();  // they refer to the pool's StatementStore
    const auto entry = connections_.find(id);
    if (entry == connections_.end() || entry->second.idle_since == kNever) co_return;
    remove(id);
    dispatch();
  }

  Task<> clean([[maybe_unused]] Self self, Id id, std::shared_ptr<ServerConnection> server) {
    ClientResult<void> outcome = close_silently();
    if (server->link()->is_open()) {
      const AgentLink::BusyGuard busy(*server->link());
      const std::string sql = server->state.clean();
      usage->pool_resets.Increment();
      outcome = co_await server->query(sql, Clock::now() + worker.shared.wait_timeout());
    }
    if (!outcome) server->close();
    give_back(id);
  }

  std::map<std::string, std::shared_ptr<PoolGroup>> groups_by_key_;
  std::map<Id, PoolGroup*> groups_;
  std::unordered_map<Id, Entry> connections_;
  size_t reported_connections_ = 0, reported_waiters_ = 0;
};

Worker& home_of(Worker& worker, const std::string& endpoint) {
  return worker.all[std::hash<std::string>()(endpoint) % worker.all.size()];
}

void close_idle_connections(Worker& worker, const std::string& endpoint) {
  Worker& home = home_of(worker, endpoint);
  asio::post(home.io, [&home, endpoint] {
    if (const auto pool = home.pools.find(endpoint); pool != home.pools.end()) pool->second->close_idle(kPoolTick);
  });
}

PoolMember::PoolMember(Worker& home, const Client& client, Stream& stream)
    : pool_(Pool::of(home, client)), group_(pool_->group_of(client)), id_(++pool_->last_id), stream_(stream) {
  pool_->members[id_] = this;
}

PoolMember::~PoolMember() {
  if (server_) {
    server_->close();
    give_back();
  }
  pool_->members.erase(id_);
  pool_->remove_state_of(group_->id, id_);
}

Task<ClientResult<void>> PoolMember::wait_for_connection(Clock::time_point deadline) {
  while (!server_ && !refusal_ && Clock::now() < deadline) {
    const Clock::time_point next_check = std::min(deadline, Clock::now() + kClientCheckInterval);
    co_await served_.wait(next_check);
    if (!server_ && stream_.has_peer_closed()) refusal_ = client_has_left().error();
  }
  if (server_) co_return ClientResult<void>();
  pool_->lending.on_request_withdrawn(group_->id, id_);
  pool_->dispatch();
  if (refusal_) co_return std::unexpected(*refusal_);
  co_return refuse(
      kTooManyConnections, "timed out waiting for a free connection of the pool",
      "Other clients hold all connections, in long transactions or with session state such as advisory locks, LISTEN or temporary tables. End these, or raise max_connections.");
}

Task<ClientResult<void>> PoolMember::borrow(const Settings& overrides, Clock::time_point deadline) {
  refusal_.reset();
  while (true) {
    pool_->lending.on_request(group_->id, id_, group_->client.is_anonymous);
    pool_->dispatch();
    if (!server_) {
      HELIUM_CO_TRY(co_await wait_for_connection(deadline));
    }
    // Nothing of the client's has been sent yet, so it can try another connection if this one turns out to be unusable.
    AgentLink& link = *server_->link();
    if (!link.is_open()) co_await link.wait_until_open(deadline);
    if (!is_usable(*server_)) server_->close();
    ClientResult<void> ready;
    if (server_->is_closed()) ready = close_silently();
    is_same_session_ = server_->state.user == id_;
    const bool was_clean = server_->state.user == 0, was_unused = !server_->state.statement_settings;
    if (ready) busy_.emplace(link);
    if (ready && !is_same_session_) {
      const std::string sql = server_->state.hand_over(id_, overrides);
      if (!was_clean) pool_->usage->pool_resets.Increment();
      ready = co_await server_->query(sql, Clock::now() + pool_->worker.shared.wait_timeout());
    }
    if (ready && !refusal_ && !server_->is_closed()) {
      pool_->usage->pool_transactions.Increment();
      co_return ready;
    }
    // If a new connection refuses the client's settings, then all of them will. A used one can refuse temp_buffers.
    if (!ready && was_unused && !server_->is_closed()) {
      refusal_ = Refusal{ready.error().sqlstate,
                         "the pool could not restore the session's settings: " + ready.error().message, ""};
    }
    server_->close();
    give_back();
    if (refusal_) co_return std::unexpected(*refusal_);
  }
}

Task<bool> PoolMember::resume(Clock::time_point deadline) {
  const Endpoints::Link link = server_->link();
  const bool is_open = co_await link->wait_until_open(deadline);
  if (!is_open || !server_) co_return false;
  busy_.emplace(*link);
  co_return true;
}

void PoolMember::interrupt(Refusal reason) {
  refusal_ = std::move(reason);
  served_.notify_all();
}

void PoolMember::give_back() {
  busy_.reset();
  server_.reset();
  pool_->give_back(connection_id_);
}

std::shared_ptr<const ServerConnection> PoolMember::sample_connection() const {
  const std::shared_ptr<ServerConnection> server = group_->last_opened.lock();
  return server && is_usable(*server) ? server : nullptr;
}

StatementStore& PoolMember::statements() { return pool_->statements; }

MemoryBudget& PoolMember::message_memory() { return pool_->message_memory; }

}  // namespace helium::proxy
