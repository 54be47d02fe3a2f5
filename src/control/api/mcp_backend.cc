#include "control/api/mcp_backend.h"

#include <fcntl.h>
#include <sys/socket.h>

#include <thread>

#include "common/base/log.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/pg/server_roles.h"
#include "common/state/endpoint.h"
#include "common/state/log_limiter.h"
#include "common/wire/proxy_link.h"
#include "common/wire/route.h"
#include "control/api/admission.h"
#include "control/api/call.h"
#include "control/api/console/sql_access.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/wake.h"
#include "control/features/mcp/protocol.h"
#include "control/features/merges/merge_store.h"
#include "control/store/endpoint_records.h"

namespace helium::api {
namespace {

// Tools can run for long, so they may occupy only a part of the request threads.
constexpr size_t kMcpThreads = kRequestThreads / 4, kMcpRequestsPerKey = 8;
constexpr int kMcpLoginAttempts = 3, kMcpLockedAttempts = 50;

constexpr const char* kIsSuperuserQuery =
    "SELECT FROM pg_catalog.pg_roles WHERE rolsuper AND pg_catalog.pg_has_role(session_user, oid, 'MEMBER')";

// Applies the proxy's rules for a login, because the tools connect to the compute's socket directly.
void check_route_admits(const state::Cluster& cluster, const people::SqlLogin& login, const std::string& peer) {
  const Result<std::string> text = read_text_file(cluster.dir() / wire::kRoutesDir / (login.id + ".json"));
  if (!text) reject_request(kNotAllowed, "the branch has no endpoint", "Create one first.");
  const wire::Route route = or_throw(wire::parse_route(*text));
  const Result<wire::IpRange> address = wire::parse_ip_range(peer);
  if (!route.allowed_ips.empty() && !(address && route.allows(address->first)))
    reject_request(kPermissionDenied, "your address is not in the project's list of allowed addresses");
  if (route.disabled) reject_request(kNotAllowed, "the branch's endpoint is disabled");
  if (route.tokens.passwords.contains(login.role))
    reject_request(kPermissionDenied, "this role accepts only logins with a token", "Choose another role.");
}

state::Endpoint wake_for_login(state::Cluster& cluster, const people::SqlLogin& login) {
  const std::string& id = login.id;
  const std::string name = id.starts_with("br-") ? or_throw(control::wake_point_in_time(cluster, id, {login.lsn, ""}))
                                                 : or_throw(control::find_endpoint_by_id(cluster, id)).name;
  or_throw(control::wake_endpoint(cluster, name));
  return or_throw(control::find_endpoint(cluster, name));
}

Result<Fd> connect_to_socket(const std::shared_ptr<const control::SocketDir>& sockets, uint16_t port) {
  HELIUM_ASSIGN(Fd socket, connect_blocking_in(sockets->dir, wire::postgres_socket(port)));
  const timeval send_timeout{.tv_sec = 10, .tv_usec = 0};
  if (::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &send_timeout, sizeof(send_timeout)) != 0)
    return fail_errno("configure the socket", errno);
  return socket;
}

// Returns kInvalid, with a message for the caller, if another attempt would not help.
Result<mcp::SqlSession> log_in_as_ordinary_role(state::Cluster& cluster, const people::SqlLogin& login) {
  const state::Endpoint endpoint = wake_for_login(cluster, login);
  HELIUM_ASSIGN(control::SocketDir sockets, control::open_socket_dir(cluster, endpoint));
  // A point-in-time endpoint needs no password. Someone who may only read can control it, and could use the proof of
  // the password to log in to the primary.
  const std::string password = endpoint.is_point_in_time ? "" : login.password;
  const bool may_only_read = login.hides_secrets, is_isolated = cluster.config.isolation.enabled;
  const auto connect = std::bind_front(
      connect_to_socket, std::make_shared<const control::SocketDir>(std::move(sockets)), state::socket_port(endpoint));
  const auto log_in_as = [&](const std::string& role) {
    return mcp::SqlSession::log_in(connect, {role, login.database, password, may_only_read});
  };
  HELIUM_ASSIGN(mcp::SqlSession session, log_in_as(login.role));
  if (is_isolated && !may_only_read) return session;  // A superuser can reach only its own branch.
  HELIUM_ASSIGN(const mcp::SqlResults found, session.run(kIsSuperuserQuery, std::nullopt, std::chrono::seconds(10)));
  if (found.statements.size() != 1 || !found.error.is_null())
    return fail(ErrorCode::kUnavailable, "could not check the role");
  if (found.statements[0].value("row_count", 1) == 0) return session;
  if (is_isolated) return log_in_as(pg::kReaderRole);
  return fail(ErrorCode::kInvalid, "the role is a superuser or a member of one, and tools run only as ordinary roles");
}

template <typename T>
T or_tool_error(Result<T> result) {
  if (!result) throw mcp::ToolError{control::public_text(result.error())};
  return std::move(*result);
}

const state::TimelineConfig& timeline_of_branch(const state::Cluster& cluster, const std::string& branch_id) {
  const state::TimelineConfig* timeline =
      cluster.config.find_timeline(cluster.state().find_branch(branch_id).value_or(TenantTimelineId()));
  if (timeline == nullptr) throw mcp::ToolError{"branch not found"};
  return *timeline;
}

mcp::UnmergedRange unmerged_range(const state::TenantConfig& tenant, const state::TimelineConfig& source,
                                  const state::TimelineConfig& target, const std::string& database,
                                  const std::vector<merges::MergeRecord>& records) {
  const std::optional<jobs::State> fork =
      jobs::find_fork(tenant, {tenant.id, source.id, Lsn::max()}, {tenant.id, target.id, Lsn::max()});
  if (!fork) return {Lsn(), true};
  const auto lsn_in = [&](const merges::Lineage& lineage) {
    const auto found = std::ranges::find(lineage, source.id, &jobs::State::timeline);
    return found != lineage.end() ? found->lsn : Lsn();
  };
  Lsn in_target = fork->timeline == source.id ? fork->lsn : lsn_in(merges::lineage_of(tenant, *fork));
  Lsn in_any = in_target;
  for (const merges::MergeRecord& record : records) {
    const bool is_undo = record.source_branch_id == record.target_branch_id;
    if (is_undo || record.source_branch_id != source.branch.id || record.database != database) continue;
    const Lsn lsn = lsn_in(record.origin.empty() ? record.merged : record.origin);
    in_any = std::max(in_any, lsn);
    if (record.target_branch_id == target.branch.id && record.outcome == merges::MergeOutcome::kCommitted)
      in_target = std::max(in_target, lsn);
  }
  // What was merged into another branch may have reached the target too, and must not run twice.
  return {in_any, in_any != in_target || !in_target.is_valid()};
}

class ApiBackend final : public mcp::Backend {
 public:
  ApiBackend(ServeApi serve, control::Engine& engine, const http::Request& request, mcp::StatementLog& statements)
      : serve_(serve), engine_(engine), request_(request), statements_(statements) {}

  // Sends a request to the API with the caller's key and address, and none of its other headers.
  http::Response send(const std::string& method, mcp::Path path, const mcp::Query& query = {},
                      const json& body = nullptr) {
    path.insert(path.begin(), {"api", "v2"});
    return serve_(engine_, {.method = method,
                            .path = std::move(path),
                            .query = query,
                            .headers = {{"authorization", request_.header("authorization")}},
                            .body = body.is_null() ? "" : json_text(body),
                            .peer = request_.peer});
  }

  json request(const std::string& method, const mcp::Path& path, const mcp::Query& query, const json& body) override {
    http::Response response = send(method, path, query, body);
    for (int attempt = 1; response.status == 423 && attempt < kMcpLockedAttempts; ++attempt) {
      std::this_thread::sleep_for(std::chrono::milliseconds(200));
      response = send(method, path, query, body);
    }
    const json content = response.body.empty() ? json() : parse_json(response.body);
    if (response.status >= 400) throw mcp::ToolError{content.value("message", "")};
    return content;
  }

  mcp::SqlSession open_session(const std::string& ticket) override {
    try {
      const std::shared_ptr<state::Cluster> cluster = or_throw(engine_.borrow_cluster());
      Call call{{engine_, *cluster}};
      const people::SqlLogin login = redeem_sql_ticket(call, ticket);
      check_route_admits(*cluster, login, request_.peer);
      // The endpoint may suspend between its wake and the login.
      for (int attempt = 1;; ++attempt, std::this_thread::sleep_for(std::chrono::milliseconds(300))) {
        Result<mcp::SqlSession> session = log_in_as_ordinary_role(*cluster, login);
        if (session) return std::move(*session);
        if (session.error().code == ErrorCode::kInvalid) throw mcp::ToolError{session.error().message};
        if (attempt == kMcpLoginAttempts) throw session.error();
      }
    } catch (const Error& error) {
      static LogLimiter failures(60);
      if (!control::is_public(error) && failures.admit(""))
        log::info("a tool could not open an SQL session", {{"error", error}});
      throw mcp::ToolError{control::public_text(error)};
    }
  }

  mcp::BranchTimeline find_timeline(const std::string& branch_id) override {
    const std::shared_ptr<state::Cluster> cluster = or_tool_error(engine_.borrow_cluster());
    const state::TimelineConfig& timeline = timeline_of_branch(*cluster, branch_id);
    return {to_string(timeline.id), std::max(timeline.branch.created_at, timeline.branch.reset_at)};
  }

  mcp::UnmergedRange find_unmerged(const std::string& branch_id, const std::string& target_id,
                                   const std::string& database) override {
    const std::shared_ptr<state::Cluster> cluster = or_tool_error(engine_.borrow_cluster());
    const state::TimelineConfig& source = timeline_of_branch(*cluster, branch_id);
    const TenantId id = or_tool_error(cluster->state().find_branch(branch_id)).tenant;
    const state::TenantConfig& tenant = *std::as_const(cluster->config).find_tenant(id);
    const state::TimelineConfig* target =
        target_id.empty() ? control::parent_of(tenant, source) : &timeline_of_branch(*cluster, target_id);
    if (target == nullptr) throw mcp::ToolError{"the branch has no parent"};
    return unmerged_range(tenant, source, *target, database, or_tool_error(merges::load_merge_records(*cluster, id)));
  }

  mcp::StatementLog& statement_log() override { return statements_; }

 private:
  const ServeApi serve_;
  control::Engine& engine_;
  const http::Request& request_;
  mcp::StatementLog& statements_;
};

}  // namespace

http::Response serve_mcp(control::Engine& engine, const http::Request& request, ServeApi serve) {
  if (request.method != "POST") return refusal_response(405, "this MCP server accepts only POST", {{"Allow", "POST"}});
  // The protocol requires this check, against DNS rebinding.
  if (!request.header("origin").empty())
    return refusal_response(403, "this MCP server does not accept requests from web pages");
  // The log begins with the first request, because until then another control node may have served the tools.
  static mcp::StatementLog statements(state::unix_millis());
  ApiBackend backend(serve, engine, request, statements);
  if (http::Response refusal = backend.send("GET", {"auth"}); refusal.status != 200) {
    if (refusal.status == 401) refusal.headers.emplace_back("WWW-Authenticate", "Bearer");
    return refusal;
  }
  static control::RequestShares shares(kMcpThreads, kMcpRequestsPerKey);
  // The key's secret follows "Bearer ", whose case may vary.
  const auto slot = shares.acquire(control::uuid_from_seed(request.header("authorization").substr(7)));
  if (!slot) return refusal_response(429, control::public_text(slot.error()), {{"Retry-After", "1"}});
  return mcp::serve_message(request, mcp::all_tools(), backend);
}

}  // namespace helium::api
