#include "control/api/api_tls.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/io/durable_file.h"

namespace helium::api {
namespace {

// Returns the names and addresses under which clients can reach a server that listens on `listen_host`.
std::vector<std::string> own_hosts(const std::string& listen_host) {
  if (listen_host != "0.0.0.0") return {listen_host};
  char name[256] = "";
  ::gethostname(name, sizeof(name) - 1);
  std::vector<std::string> hosts{name};
  ifaddrs* interfaces = nullptr;
  if (::getifaddrs(&interfaces) != 0) return hosts;
  for (const ifaddrs* each = interfaces; each != nullptr; each = each->ifa_next) {
    if (each->ifa_addr == nullptr || each->ifa_addr->sa_family != AF_INET) continue;
    const in_addr& address = reinterpret_cast<const sockaddr_in*>(each->ifa_addr)->sin_addr;
    hosts.emplace_back(::inet_ntop(AF_INET, &address, name, sizeof(name)));
  }
  ::freeifaddrs(interfaces);
  return hosts;
}

// Returns a text that changes whenever the certificate must be loaded or issued again. It includes the day, so that a
// generated certificate never expires and follows the machine's addresses.
std::string certificate_source(const state::Cluster& cluster) {
  const state::ProxyConfig& proxy = cluster.config.proxy;
  const auto content = [](const std::filesystem::path& file) { return read_text_file(file).value_or(""); };
  if (!proxy.tls_cert.empty()) return "files " + content(proxy.tls_cert) + content(proxy.tls_key);
  return fmt::format("{} {} {}", proxy.domain, state::unix_millis() / 86'400'000,
                     content(cluster.dir() / "proxy" / "ca.crt"));
}

Result<http::TlsContext> load_api_certificate(const state::Cluster& cluster) {
  const state::ProxyConfig& proxy = cluster.config.proxy;
  if (!proxy.tls_cert.empty()) return http::server_tls(proxy.tls_cert, proxy.tls_key);
  HELIUM_ASSIGN(const auth::ServerCertificate issued,
                auth::issue_server_certificate(cluster.dir() / "proxy", proxy.domain, "Helium API",
                                               own_hosts(cluster.config.control.listen.host)));
  return http::server_tls(issued);
}

}  // namespace

bool is_loopback_address(std::string_view address) {
  return address.starts_with("127.") || address.starts_with("::ffff:127.") || address == "::1";
}

ApiTls::ApiTls(control::Engine& engine) : engine_(engine) {
  reload();
  reloader_ = PeriodicTask(std::chrono::seconds(1), PeriodicTask::FirstRun::kAfterInterval, [this] { reload(); });
}

void ApiTls::reload() {
  const auto cluster = engine_.borrow_cluster();
  if (!cluster) return;
  allows_plain_http_ = (*cluster)->config.control.allow_plain_http;
  std::string source = certificate_source(**cluster);
  // Wait until the operator's files have stopped changing, because a renewal replaces them one after the other.
  const bool is_changing = std::exchange(last_source_, source) != source && !loaded_source_.empty() &&
                           !(*cluster)->config.proxy.tls_cert.empty();
  if (is_changing || source == loaded_source_) return;
  const Result<http::TlsContext> loaded = load_api_certificate(**cluster);
  const std::string error = loaded ? "" : loaded.error().full_text();
  if (std::exchange(last_error_, error) != error && !loaded)
    log::warn("could not load the API's TLS certificate, and will try again", {{"error", loaded.error()}});
  if (!loaded) return;
  loaded_source_ = std::move(source);
  const MutexLock lock(mutex_);
  context_ = *loaded;
}

http::BasicServer::Options ApiTls::secure(http::BasicServer::Options options) {
  options.tls_context = [this] {
    const MutexLock lock(mutex_);
    return context_;
  };
  const auto refusal_of = [this, make_error = options.make_error](const http::Request& request) {
    if (request.is_tls || is_loopback_address(request.peer) || allows_plain_http_)
      return std::optional<http::Response>();
    return std::optional(
        make_error(403, "the API accepts plain HTTP only from its own machine. Use https:// with the same port, and "
                        "replace any API key that was sent without encryption."));
  };
  options.handler = [refusal_of, handler = options.handler](const http::Request& request) {
    const std::optional<http::Response> refusal = refusal_of(request);
    return refusal ? *refusal : handler(request);
  };
  options.admit_large_body = [refusal_of, admit = options.admit_large_body](
                                 const http::Request& request, uint64_t bytes) -> http::BasicServer::BodyAdmission {
    if (const std::optional<http::Response> refusal = refusal_of(request)) return std::unexpected(*refusal);
    return admit(request, bytes);
  };
  return options;
}

}  // namespace helium::api
