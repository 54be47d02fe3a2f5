#include "common/http/client.h"

#include <fmt/format.h>
#include <httplib.h>

#include <nlohmann/json.hpp>

#include "common/base/cluster_identity.h"

namespace helium::http {
namespace {

// A client that checks, right after connecting, that the server runs as a user who may receive the token.
class CheckingClient : public httplib::ClientImpl {
 public:
  CheckingClient(const HostPort& server, const auth::Pass& pass, Timeout timeout)
      : ClientImpl(server.host, server.port), pass_(pass), timeout_(timeout) {}
  Status checked;

 private:
  bool create_and_connect_socket(Socket& socket, httplib::Error& error) override {
    if (!ClientImpl::create_and_connect_socket(socket, error)) return false;
    checked = auth::check_server(socket.sock, pass_, timeout_);
    if (!checked) ::close(std::exchange(socket.sock, INVALID_SOCKET));
    return checked.has_value();
  }

  const auth::Pass& pass_;
  const Timeout timeout_;
};

}  // namespace

Result<Response> request(const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body, Timeout timeout) {
  if (path == "/v1/status" || path == "/metrics") return request(auth::Pass(), server, method, path, json_body, timeout);
  while (true) {
    const auth::Pass pass = auth::own_pass();
    Result<Response> response = request(pass, server, method, path, json_body, timeout);
    const bool was_rotated_out = response && response->status == 401 && auth::own_pass().token != pass.token;
    if (!was_rotated_out) return response;
  }
}

Result<Response> request(const auth::Pass& pass, const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body, Timeout timeout) {
  CheckingClient client(server, pass, timeout);
  if (!pass.token.empty()) client.set_bearer_token_auth(pass.token);
  client.set_connection_timeout(std::min<Timeout>(timeout, std::chrono::seconds(5)));
  client.set_read_timeout(timeout);
  client.set_write_timeout(timeout);
  client.set_tcp_nodelay(true);
  httplib::Request outgoing;
  outgoing.method = method;
  outgoing.path = path;
  // A server accepts only its own host names (see browser_guard.h), and may not know the name under which it is
  // advertised.
  outgoing.set_header("Host", "localhost");
  if (!json_body.empty()) {
    outgoing.body = json_body;
    outgoing.set_header("Content-Type", "application/json");
  }
  if (const ClusterIdentity& ours = own_cluster(); ours.is_known()) {
    outgoing.set_header(kClusterIdName, ours.id);
    outgoing.set_header(kClusterFolderName, encode_folder(ours.folder));
  }
  // Limit the size of untrusted responses. PostgreSQL's user can impersonate an agent, and any user can listen on a
  // free port.
  constexpr size_t kUntrustedBodyBytesMax = 16 << 20;
  const bool is_trusted = pass.server == ::geteuid() || (!pass.server && path != "/v1/status");
  std::string body;
  bool is_too_large = false;
  outgoing.content_receiver = [&](const char* data, size_t size, uint64_t, uint64_t) {
    is_too_large = !is_trusted && body.size() + size > kUntrustedBodyBytesMax;
    if (!is_too_large) body.append(data, size);
    return !is_too_large;
  };
  const httplib::Result result = client.send(outgoing);
  if (is_too_large)
    return fail(ErrorCode::kCorrupt,
                fmt::format("{} http://{}{}: the response is too large", method, to_string(server), path));
  if (!client.checked)
    return fail(std::move(client.checked).error().context(fmt::format("{} http://{}{}", method, to_string(server), path)));
  if (!result) {
    const auto code =
        result.error() == httplib::Error::Read ? ErrorCode::kTimeout : ErrorCode::kUnavailable;
    return fail(code, fmt::format("{} http://{}{}: {}", method, to_string(server), path,
                                  result.error() == httplib::Error::Connection ? "no connection" : httplib::to_string(result.error())));
  }
  return Response{result->status, std::move(body), result->get_header_value("Content-Type"),
                  {result->get_header_value(kClusterIdName), decode_folder(result->get_header_value(kClusterFolderName))}};
}

Result<std::string> expect_ok(Result<Response> response) {
  if (!response) return fail(std::move(response).error());
  if (response->status >= 200 && response->status < 300) return std::move(response->body);
  ErrorCode code = ErrorCode::kInternal;
  switch (response->status) {
    case 404: code = ErrorCode::kNotFound; break;
    case 409: code = ErrorCode::kExists; break;
    case 400:
    case 421: code = ErrorCode::kInvalid; break;
    case 406: code = ErrorCode::kLsnTooOld; break;
    case 503: code = ErrorCode::kUnavailable; break;
    default: break;
  }
  const nlohmann::json body = nlohmann::json::parse(response->body, nullptr, false);
  if (body.is_object() && body.contains("msg") && body["msg"].is_string()) {
    return fail(code, body["msg"].get<std::string>());
  }
  return fail(code, fmt::format("HTTP status {}: {}", response->status, response->body.substr(0, 200)));
}

}  // namespace helium::http
