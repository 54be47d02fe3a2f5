// Implements `helium node join`.

#include <netdb.h>
#include <sys/socket.h>

#include "cli/commands/commands.h"
#include "cli/nodes/node_commands.h"
#include "common/auth/node_identity.h"
#include "common/base/output.h"
#include "common/http/client.h"
#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "control/node/node_orders.h"
#include "control/state/keys.h"

namespace helium::cli {
namespace {

constexpr Timeout kJoinTimeout = std::chrono::seconds(30);

HostPort control_address_of(const std::string& text) {
  const bool is_bare_ipv6 = std::ranges::count(text, ':') > 1 && !text.starts_with('[');
  const HostPort without_port{text, state::ControlConfig().listen.http_port};
  return is_bare_ipv6 ? without_port : parse_host_port(text).value_or(without_port);
}

// Returns the address from which this machine has connected.
std::string source_address_of(const Fd& socket) {
  sockaddr_storage address{};
  socklen_t size = sizeof(address);
  char host[NI_MAXHOST] = "";
  ::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &size);
  ::getnameinfo(reinterpret_cast<sockaddr*>(&address), size, host, sizeof(host), nullptr, 0, NI_NUMERICHOST);
  return host;
}

Result<node::JoinResponse> send_join(JoinOptions options, const std::string& token, const auth::SecretKey& key) {
  const HostPort control = control_address_of(options.control);
  const std::string hint = fmt::format(
      "Check that {} is a control node, that 'helium cluster enable' has run there, and that no firewall blocks port {}.",
      control.host, control.port);
  Result<Fd> socket = tcp_connect(control, std::chrono::seconds(10));
  if (!socket) return fail(ErrorCode::kUnavailable, socket.error().message, hint);
  if (options.node.address.empty()) options.node.address = source_address_of(*socket);
  HELIUM_ASSIGN(node::JoinRequest request, describe_this_machine(options.node));
  request.roles = options.roles;

  auth::Channel channel(std::move(*socket));
  if (!channel.start_tls(auth::make_node_tls(key), auth::Channel::Side::kClient, kJoinTimeout) || !channel.peer().key)
    return fail(ErrorCode::kUnavailable, fmt::format("{} does not accept nodes", to_string(control)), hint);
  const node::JoinKeys keys{key.public_key(), *channel.peer().key};
  const std::string body =
      node::encode_message(node::prove(token, keys, node::JoinDirection::kRequest, node::encode_message(request)));
  HELIUM_ASSIGN(const std::string text,
                http::expect_ok(http::request_on(channel, "POST", "/v1/node/join", body, kJoinTimeout)));
  HELIUM_ASSIGN(const auto response, node::decode_message<node::ProvenMessage>(text));
  if (!node::is_proven(response, token, keys, node::JoinDirection::kResponse))
    return fail(ErrorCode::kInvalid, fmt::format("{} does not know the join token", to_string(control)), hint);
  return node::decode_message<node::JoinResponse>(response.body);
}

}  // namespace

Status join_cluster(const JoinOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::locate());
  HELIUM_ASSIGN(std::string token, read_text_file(options.token_file));
  token.erase(token.find_last_not_of(" \r\n") + 1);
  if (cluster.exists()) {
    HELIUM_TRY(cluster.load());
    if (cluster.config.nodes.empty() || cluster.config.runs_role(state::NodeRole::kControl))
      return fail(ErrorCode::kExists, fmt::format("a cluster already exists in '{}'", cluster.display_path()),
                  "Nothing was changed. Remove that directory, or set HELIUM_REPO_DIR to another one.");
  }
  // The key is durable before the cluster learns it, so that a repeated join is the same node.
  HELIUM_ASSIGN(auth::NodeIdentity identity, auth::ensure_node_identity(state::keys_dir(cluster)));
  HELIUM_ASSIGN(const node::JoinResponse response, send_join(options, token, identity.key));
  identity.id = response.node;
  HELIUM_TRY(auth::write_node_identity(state::keys_dir(cluster), identity));
  state::Cluster::acts_as_node = true;
  HELIUM_TRY(node::apply_orders(cluster, response.orders));
  HELIUM_TRY(start_cluster(true));
  print_line("This machine is now node '{}'.", cluster.config.find_node(response.node)->name);
  return {};
}

}  // namespace helium::cli
