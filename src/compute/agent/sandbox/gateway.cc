#include "compute/agent/sandbox/gateway.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <cstring>

#include "common/auth/transport.h"
#include "common/base/text/json_depth.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/io/sandbox_port.h"
#include "common/io/unix_socket.h"
#include "common/sandbox/addresses.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "common/wire/relay/relay.h"
#include "common/wire/term_range.h"
#include "compute/agent/sandbox/gateway_client.h"
#include "common/wire/source/import_batch.h"

namespace helium::agent {
namespace {

constexpr Timeout kGatewayTimeout{5000};
constexpr Timeout kStorageApiTimeout{60'000};
constexpr size_t kGatewayRequestBytesMax = 4096;
// An agent keeps two connections to each shard, and one to another machine occupies a thread.
constexpr int kGatewayThreadsMax = 48 + 2 * pg::kShardsMax;
// On average, the gateway accepts one connection per interval. Unused time is saved up to kGatewayBurst.
constexpr Timeout kGatewayInterval{5}, kGatewayBurst{1000};

std::unexpected<Error> forbidden() {
  return fail(ErrorCode::kUnavailable, "the sandbox does not allow this connection");
}

// Returns at least the bytes up to `end`. A client sends nothing after a request until it has the response.
Result<std::string> receive_through(auth::Channel& agent, std::string_view end) {
  std::string text;
  while (!text.contains(end)) {
    std::array<std::byte, kGatewayRequestBytesMax> buffer;
    HELIUM_ASSIGN(const size_t size, agent.recv_some(buffer, kGatewayTimeout));
    text += as_text(ByteView(buffer).first(size));
    if (text.size() > kGatewayRequestBytesMax && !text.contains(end)) return forbidden();
  }
  return text;
}

// Returns the body of the HTTP request that begins with `request`.
Result<std::string> receive_batch(auth::Channel& agent, const std::string& request) {
  constexpr std::string_view kHeader = "Content-Length: ";
  const size_t header = request.find(kHeader);
  const size_t size =
      header == request.npos ? 0 : std::strtoull(request.c_str() + header + kHeader.size(), nullptr, 10);
  std::string body = request.substr(request.find("\r\n\r\n") + 4);
  if (size == 0 || size > 2 * wire::kImportBatchBytes) return forbidden();
  size_t received = body.size();
  for (body.resize(size); received < size;) {
    HELIUM_ASSIGN(const size_t more,
                  agent.recv_some(std::as_writable_bytes(std::span(body)).subspan(received), kGatewayTimeout));
    received += more;
  }
  return body;
}

// If `socket` is given, the agent uses it instead of its connection to the gateway.
Status report_success(auth::Channel& agent, const Fd& socket = {}) {
  uint8_t code = 0;
  iovec data{&code, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {};
  msghdr message{.msg_iov = &data, .msg_iovlen = 1};
  if (const int descriptor = socket.get(); socket) {
    message.msg_control = control;
    message.msg_controllen = sizeof(control);
    cmsghdr* header = CMSG_FIRSTHDR(&message);
    header->cmsg_len = CMSG_LEN(sizeof(int));
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    std::memcpy(CMSG_DATA(header), &descriptor, sizeof(int));
  }
  return ::sendmsg(agent.fd().get(), &message, MSG_NOSIGNAL) == 1 ? Status() : fail_errno("respond", errno);
}

Status forward_for_agent(auth::Channel& agent, auth::Channel server) {
  HELIUM_TRY(report_success(agent));
  enable_keepalive(server.fd());
  auth::forward_bytes(agent, server);
  return {};
}

Result<auth::Channel> connect_blocking(const std::string& dir, std::string_view name) {
  HELIUM_ASSIGN(const Fd opened, open_file(dir, O_PATH | O_DIRECTORY | O_NOFOLLOW));
  HELIUM_ASSIGN(Fd socket, connect_blocking_in(opened, name));
  return auth::Channel(std::move(socket));
}

// Repeats one of the HTTP requests that an agent needs. The bytes are not forwarded, because a daemon shows its
// metrics, which describe all tenants, to any client on its machine.
Status repeat_api_request(auth::Channel& agent, const HostPort& server, const EndpointSpec& spec) {
  const TenantTimelineId& id = spec.timeline;
  HELIUM_ASSIGN(const std::string request, receive_through(agent, "\r\n\r\n"));
  std::string path = fmt::format("/v1/tenant/{}/timeline/{}", to_string(id.tenant), to_string(id.timeline)), body;
  if (request.starts_with("POST " + path + "/lsn_lease ")) {
    path += "/lsn_lease";
    body = request.substr(request.find("\r\n\r\n") + 4);
    if (!body.ends_with('}')) body += receive_through(agent, "}").value_or("");
    if (body.empty() || is_nested_too_deeply(body)) return forbidden();
  } else if (const std::string prefix = "POST " + path + "/import/backup?batch=";
             spec.mode == EndpointMode::kFollower && request.starts_with(prefix)) {
    path += fmt::format("/import/backup?batch={}", std::strtoull(request.c_str() + prefix.size(), nullptr, 10));
    HELIUM_ASSIGN(body, receive_batch(agent, request));
  } else if (!request.starts_with("GET " + path + " ")) {
    return forbidden();
  }
  const Result<http::Response> sent = http::request(server, body.empty() ? "GET" : "POST", path, body,
                                                    body.empty() ? kGatewayTimeout : kStorageApiTimeout);
  const std::string& text = sent ? sent->body : sent.error().message;
  return agent.send_all(as_bytes(
      fmt::format("HTTP/1.1 {} -\r\nContent-Length: {}\r\n\r\n{}", sent ? sent->status : 503, text.size(), text)));
}

}  // namespace

Status Gateway::start(const std::filesystem::path& dir) {
  HELIUM_TRY(make_dirs(dir));
  HELIUM_ASSIGN(const Fd opened, open_file(dir, O_RDONLY | O_DIRECTORY));
  HELIUM_ASSIGN(listener_, listen_in(opened, kGatewaySocket));
  if (::fchmod(opened.get(), 0755) != 0 || ::fchmodat(opened.get(), kGatewaySocket, 0666, 0) != 0 ||
      ::fcntl(listener_.get(), F_SETFL, 0) != 0)
    return fail_errno("prepare the gateway's socket", errno);
  HELIUM_ASSIGN(std::thread thread, start_thread([this] { accept_forever(); }));
  thread.detach();
  return {};
}

void Gateway::accept_forever() {
  for (std::chrono::steady_clock::time_point next;; std::this_thread::sleep_until(next)) {
    Fd socket(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
    next = std::max(next, std::chrono::steady_clock::now() - kGatewayBurst) + kGatewayInterval;
    if (!socket || thread_count_ >= kGatewayThreadsMax) continue;
    ++thread_count_;
    Result<std::thread> thread = start_thread([this, agent = auth::Channel(std::move(socket))]() mutable {
      if (const Status served = serve(agent); !served)
        (void)agent.send_all(as_bytes(static_cast<char>(served.error().code) + served.error().message));
      --thread_count_;
    });
    if (thread)
      thread->detach();
    else
      --thread_count_;
  }
}

Status Gateway::serve(auth::Channel& agent) {
  HELIUM_ASSIGN(std::string line, receive_through(agent, "\n"));
  line.resize(line.find('\n'));
  const std::string verb = line.substr(0, line.find(' ')), argument = line.substr(line.find(' ') + 1);
  if (verb == "storage") return connect_to_storage(agent, argument);
  // People who may only read a branch get a static endpoint, so it must not lead to the primary.
  if (spec_.mode == EndpointMode::kStatic) return forbidden();
  if (verb == "agent")
    return connect_to_peer(agent, argument, std::filesystem::path(wire::kAgentHttpSocket).filename());
  if (verb == "postgres") return connect_to_peer(agent, argument, wire::postgres_socket(wire::kSocketOnlyPort));
  if (verb == "relay") return connect_to_relay(agent, argument);
  return verb == "lock" ? use_primary_lock(agent, argument) : forbidden();
}

Status Gateway::connect_to_storage(auth::Channel& agent, const std::string& address) const {
  HELIUM_ASSIGN(const sandbox::ClusterAddresses known, sandbox::read_cluster_addresses(addresses_file_));
  HELIUM_ASSIGN(const HostPort server, parse_host_port(address));
  if (known.storage_apis.contains(address)) {
    HELIUM_TRY(report_success(agent));
    (void)repeat_api_request(agent, server, spec_);
    return {};
  }
  if (!known.storage.contains(address)) return forbidden();
  if (const Fd direct = connect_for_sandbox(server)) return report_success(agent, direct);
  HELIUM_ASSIGN(auth::Channel channel, auth::connect_to_daemon(server, auth::own_client_token(), kGatewayTimeout));
  return forward_for_agent(agent, std::move(channel));
}

Status Gateway::connect_to_peer(auth::Channel& agent, const std::string& name, const std::string& socket) const {
  const auto has_same_timeline = [&] {
    const Result<EndpointSpec> peer = parse_endpoint_spec(read_text_file("../" + name + "/endpoint.json").value_or(""));
    return peer && peer->timeline == spec_.timeline;
  };
  if (!wire::is_file_name(name) || !has_same_timeline()) return forbidden();
  HELIUM_ASSIGN(auth::Channel peer, connect_blocking("../" + name + "/" + wire::kSocketDir, socket));
  if (!has_same_timeline()) return forbidden();  // Another endpoint may have got the name meanwhile.
  return report_success(agent, peer.fd());
}

// The relay checks that both endpoints have the same timeline, but trusts the request to name its sender.
Status Gateway::connect_to_relay(auth::Channel& agent, const std::string& text) const {
  if (is_nested_too_deeply(text)) return forbidden();
  HELIUM_ASSIGN(const wire::RelayRequest request, wire::parse_relay_request(text));
  if (!wire::is_between_agents(request.kind)) return forbidden();
  HELIUM_ASSIGN(auth::Channel relay, connect_blocking("..", wire::kAgentsRelaySocket));
  HELIUM_TRY(relay.send_all(as_bytes(wire::encode_relay_request(
      {.kind = request.kind, .id = request.id, .port = request.port, .argument = endpoint_id_}))));
  return forward_for_agent(agent, std::move(relay));
}

Status Gateway::use_primary_lock(auth::Channel& agent, const std::string& action) {
  const MutexLock lock(mutex_);
  if (action == "kill_older") {
    HELIUM_TRY(primary_lock_.kill_older_primaries());
    return report_success(agent);
  }
  primary_lock_.release();
  if (action != "release") {
    const uint64_t term = std::strtoull(action.c_str(), nullptr, 10);
    HELIUM_TRY(wire::TermRange::of_start(auth::own_claims().value_or(auth::Claims()).number).check(term));
    HELIUM_TRY(primary_lock_.acquire(term));
  }
  return report_success(agent);
}

}  // namespace helium::agent
