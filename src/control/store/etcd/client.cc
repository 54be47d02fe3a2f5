#include "control/store/etcd/client.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <array>
#include <stdexcept>

#include "common/auth/base64.h"
#include "common/base/text/json.h"
#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "common/state/error_codes.h"

namespace helium::state::etcd {
namespace {

using nlohmann::json;

std::string encode_bytes(const std::string& text) { return auth::to_base64(as_bytes(text)); }

// The gateway omits fields with default values, and sends 64-bit numbers as strings. These functions may throw.
std::string bytes_field(const json& object, const char* name) {
  return std::string(as_text(auth::from_base64(object.value(name, "")).value()));
}
int64_t number_field(const json& object, const char* name) { return std::stoll(object.value(name, "0")); }

std::unexpected<Error> malformed_response(const std::exception& error) {
  return fail(ErrorCode::kCorrupt, fmt::format("etcd's response is malformed: {}", error.what()));
}

// Unlike connect_in(), this function is allowed under the cluster lock, because it is part of a commit.
Result<Fd> connect_to_member(const std::filesystem::path& dir, Timeout timeout) {
  const Result<Fd> opened = open_file(dir, O_PATH | O_DIRECTORY);
  Fd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (opened && socket) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    fmt::format("/proc/self/fd/{}/{}", opened->get(), kClientSocket)
        .copy(address.sun_path, sizeof(address.sun_path) - 1);
    set_send_timeout(socket, timeout);
    if (::connect(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0) return socket;
  }
  return fail(ErrorCode::kUnavailable, "this node's etcd member is not running", "Run 'helium start'.");
}

// Puts `prefix` before each key and each end of a range in a request. It may throw.
void add_key_prefix(json& request, const std::string& prefix) {
  if (prefix.empty() || !request.is_structured()) return;
  for (const char* name : {"key", "range_end"}) {
    if (request.contains(name) && request[name] != "")
      request[name] = encode_bytes(prefix + bytes_field(request, name));
  }
  for (json& part : request) add_key_prefix(part, prefix);
}

Result<ExternalConnection> connect_to_etcd(const std::filesystem::path& cluster_dir,
                                           const std::optional<ExternalEtcd>& external, Timeout timeout) {
  if (external) return connect_to_external(*external, timeout);
  HELIUM_ASSIGN(Fd socket, connect_to_member(member_dir(cluster_dir), timeout));
  return ExternalConnection{auth::Channel(std::move(socket))};
}

}  // namespace

json created_at(const std::string& key, int64_t revision) {
  return {{"key", encode_bytes(key)}, {"target", "CREATE"}, {"create_revision", std::to_string(revision)}};
}

json has_value(const std::string& key, const std::string& value) {
  return {{"key", encode_bytes(key)}, {"target", "VALUE"}, {"value", encode_bytes(value)}};
}

json put(const std::string& key, const std::string& value, int64_t lease) {
  return {
      {"request_put", {{"key", encode_bytes(key)}, {"value", encode_bytes(value)}, {"lease", std::to_string(lease)}}}};
}

json get(const std::string& key, const std::string& end, int64_t limit) {
  return {{"request_range",
           {{"key", encode_bytes(key)}, {"range_end", encode_bytes(end)}, {"limit", std::to_string(limit)}}}};
}

json remove_range(const std::string& key, const std::string& end) {
  return {{"request_delete_range", {{"key", encode_bytes(key)}, {"range_end", encode_bytes(end)}}}};
}

Result<std::optional<ExternalEtcd>> Client::external() const {
  if (external_) return external_;
  Result<std::optional<ExternalEtcd>> found = read_external_etcd(cluster_dir_);
  if (!found) found.error().code = ErrorCode::kUnavailable;
  return found;
}

Result<json> Client::call(const std::string& method, const json& request) const {
  HELIUM_ASSIGN(const std::optional<ExternalEtcd> etcd, external());
  if (etcd && !method.starts_with("kv/") && !method.starts_with("lease/"))
    return fail(ErrorCode::kInvalid, "Helium does not manage the members of an existing etcd cluster");
  json sent = request;
  if (etcd) add_key_prefix(sent, etcd->prefix);
  HELIUM_ASSIGN(ExternalConnection connection, connect_to_etcd(cluster_dir_, etcd, timeout_));
  const Result<http::Response> response =
      etcd ? http::request_on(connection.channel, "POST", "/v3/" + method, sent.dump(), timeout_)
           : http::request_on(connection.channel.fd(), "POST", "/v3/" + method, sent.dump(), timeout_);
  // The member may be cut off from the others.
  if (etcd && (!response || response->status != 200)) prefer_next_member(connection.attempt);
  const char* const hint =
      etcd ? "Check that most members of etcd are running, and that they accept Helium's certificate."
           : "Check that most control nodes are running and can reach each other.";
  if (!response) return fail(ErrorCode::kTimeout, "etcd does not respond: " + response.error().message, hint);
  json body = try_parse_json(response->body);
  if (response->status == 200 && body.is_object() && !body.contains("error")) return body;
  const bool has_message = body.is_object() && body["error"].is_string();
  return fail(
      ErrorCode::kTimeout,
      "a request to etcd failed: " + (has_message ? body["error"].get<std::string>() : response->body.substr(0, 200)),
      hint);
}

Result<TransactionResult> Client::run(const Transaction& transaction) const try {
  HELIUM_ASSIGN(const std::optional<ExternalEtcd> etcd, external());
  const size_t prefix_size = etcd ? etcd->prefix.size() : 0;
  HELIUM_ASSIGN(const json response, call("kv/txn", {{"compare", transaction.conditions},
                                                     {"success", transaction.on_success},
                                                     {"failure", transaction.on_failure}}));
  TransactionResult result{response.value("succeeded", false), number_field(response.at("header"), "revision"), {}};
  result.found.resize((result.has_succeeded ? transaction.on_success : transaction.on_failure).size());
  for (size_t i = 0; i < result.found.size(); ++i) {
    const json& each = response.at("responses").at(i);
    if (!each.contains("response_range") || !each["response_range"].contains("kvs")) continue;
    for (const json& pair : each["response_range"]["kvs"])
      result.found[i].push_back({bytes_field(pair, "key").substr(prefix_size), bytes_field(pair, "value"),
                                 number_field(pair, "create_revision"), number_field(pair, "lease")});
  }
  return result;
} catch (const std::exception& error) {
  return malformed_response(error);
}

// The response is an endless stream. The caller reads the keys afterwards, so this function only looks for an event.
void Client::wait_for_change(const std::string& key, const std::string& end, int64_t revision, Timeout timeout) const {
  const Result<std::optional<ExternalEtcd>> etcd = external();
  if (!etcd) return;
  json range{
      {"key", encode_bytes(key)}, {"range_end", encode_bytes(end)}, {"start_revision", std::to_string(revision + 1)}};
  if (*etcd) add_key_prefix(range, (*etcd)->prefix);
  const std::string body = json{{"create_request", range}}.dump();
  const std::string request =
      fmt::format("POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{}", body.size(), body);
  Result<ExternalConnection> connection = connect_to_etcd(cluster_dir_, *etcd, timeout_);
  if (!connection || !connection->channel.send_all(as_bytes(request))) return;
  std::array<std::byte, 4096> buffer;
  for (std::string received; !received.contains("\"events\"");) {
    const Result<size_t> size = connection->channel.recv_some(buffer, timeout);
    if (!size) return;
    received += as_text(ByteView(buffer.data(), *size));
  }
}

Result<int64_t> Client::grant_lease(std::chrono::seconds duration) const try {
  HELIUM_ASSIGN(const json response, call("lease/grant", {{"TTL", duration.count()}}));
  return std::stoll(response.at("ID").get<std::string>());
} catch (const std::exception& error) {
  return malformed_response(error);
}

Result<bool> Client::renew_lease(int64_t lease) const try {
  HELIUM_ASSIGN(const json response, call("lease/keepalive", {{"ID", std::to_string(lease)}}));
  return number_field(response.at("result"), "TTL") > 0;
} catch (const std::exception& error) {
  return malformed_response(error);
}

Status Client::revoke_lease(int64_t lease) const {
  return without_value(call("lease/revoke", {{"ID", std::to_string(lease)}}));
}

Result<std::vector<Member>> Client::list_members() const try {
  HELIUM_ASSIGN(const json response, call("cluster/member/list", json::object()));
  std::vector<Member> members;
  for (const json& each : response.at("members"))
    members.push_back({each.at("ID").get<std::string>(), each.at("peerURLs").at(0).get<std::string>(),
                       each.value("isLearner", false)});
  return members;
} catch (const std::exception& error) {
  return malformed_response(error);
}

Status Client::add_learner(const std::string& peer_url) const {
  return without_value(call("cluster/member/add", {{"peerURLs", json::array({peer_url})}, {"isLearner", true}}));
}

Status Client::promote(const Member& member) const {
  return without_value(call("cluster/member/promote", {{"ID", member.id}}));
}

Status Client::remove(const Member& member) const {
  return without_value(call("cluster/member/remove", {{"ID", member.id}}));
}

Result<bool> Client::is_raft_leader() const try {
  HELIUM_ASSIGN(const json response, call("maintenance/status", json::object()));
  return response.value("leader", "") == response.at("header").at("member_id").get<std::string>();
} catch (const std::exception& error) {
  return malformed_response(error);
}

Status Client::transfer_raft_leadership(const Member& member) const {
  return without_value(call("maintenance/transfer-leadership", {{"targetID", member.id}}));
}

}  // namespace helium::state::etcd
