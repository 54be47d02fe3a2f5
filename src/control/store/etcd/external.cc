#include "control/store/etcd/external.h"

#include <fmt/format.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <map>
#include <memory>

#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/base/threads/mutex.h"
#include "common/io/durable_file.h"

namespace helium::state::etcd {

HELIUM_FIELDS(ExternalEtcd, urls, ca_file, cert_file, key_file, prefix)

namespace {

// The leader must find a working member well within its lease.
constexpr Timeout kExternalConnectTimeout{500};

// The number of the attempt with which connections begin. Attempt N goes to the member N modulo their number.
std::atomic<size_t> preferred_attempt = 0;

Result<HostPort> parse_etcd_url(std::string_view url) {
  constexpr std::string_view kScheme = "https://";
  if (url.ends_with('/')) url.remove_suffix(1);
  if (url.starts_with(kScheme)) {
    if (Result<HostPort> address = parse_host_port(url.substr(kScheme.size()))) return address;
  }
  return fail(ErrorCode::kInvalid, fmt::format("invalid URL of etcd '{}': it must be https://HOST:PORT", url),
              "The state contains the cluster's keys, so etcd must use TLS.");
}

Result<auth::NodeTls> make_etcd_tls(const ExternalEtcd& etcd, const std::string& host) {
  const auth::NodeTls tls(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  const auto unusable = [](const std::string& what) {
    ERR_clear_error();
    return fail(ErrorCode::kUnavailable, fmt::format("could not load {} for etcd", what));
  };
  SSL_CTX* const context = tls.get();
  if (context == nullptr || !SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION)) return unusable("TLS");
  if (!(etcd.ca_file.empty() ? SSL_CTX_set_default_verify_paths(context)
                             : SSL_CTX_load_verify_file(context, etcd.ca_file.c_str())))
    return unusable(fmt::format("the CA '{}'", etcd.ca_file));
  if (!etcd.cert_file.empty() && (SSL_CTX_use_certificate_chain_file(context, etcd.cert_file.c_str()) != 1 ||
                                  SSL_CTX_use_PrivateKey_file(context, etcd.key_file.c_str(), SSL_FILETYPE_PEM) != 1))
    return unusable(fmt::format("the certificate '{}' with the key '{}'", etcd.cert_file, etcd.key_file));
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  X509_VERIFY_PARAM* const expected = SSL_CTX_get0_param(context);
  if (!X509_VERIFY_PARAM_set1_ip_asc(expected, host.c_str()) &&
      !X509_VERIFY_PARAM_set1_host(expected, host.c_str(), host.size()))
    return unusable("the host name");
  return tls;
}

// Loading certificates takes milliseconds, so this function keeps them until one of the files changes.
Result<auth::NodeTls> cached_etcd_tls(const ExternalEtcd& etcd, const std::string& host) {
  struct Cache {
    Mutex mutex;
    std::map<std::string, std::pair<std::string, auth::NodeTls>> by_host GUARDED_BY(mutex);
  };
  static auto* const cache = new Cache;
  std::string files;
  for (const std::string* file : {&etcd.ca_file, &etcd.cert_file, &etcd.key_file}) {
    std::error_code ignored;
    files += fmt::format("{} {}\n", *file, std::filesystem::last_write_time(*file, ignored).time_since_epoch().count());
  }
  const MutexLock lock(cache->mutex);
  std::pair<std::string, auth::NodeTls>& entry = cache->by_host[host];
  if (entry.first != files) {
    HELIUM_ASSIGN(entry.second, make_etcd_tls(etcd, host));
    entry.first = files;
  }
  return entry.second;
}

Result<auth::Channel> connect_to_url(const ExternalEtcd& etcd, const std::string& url, Timeout timeout) {
  HELIUM_ASSIGN(const HostPort address, parse_etcd_url(url));
  HELIUM_ASSIGN(const auth::NodeTls tls, cached_etcd_tls(etcd, address.host));
  addrinfo hints{}, *found = nullptr;
  hints.ai_socktype = SOCK_STREAM;
  if (const int error = ::getaddrinfo(address.host.c_str(), std::to_string(address.port).c_str(), &hints, &found))
    return fail(ErrorCode::kUnavailable, ::gai_strerror(error));
  const std::shared_ptr<addrinfo> addresses(found, ::freeaddrinfo);
  int error = 0;
  for (; found != nullptr; found = found->ai_next) {
    Fd socket(::socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (socket) set_send_timeout(socket, std::min(timeout, kExternalConnectTimeout));  // It also limits connect().
    if (!socket || ::connect(socket.get(), found->ai_addr, found->ai_addrlen) != 0) {
      error = errno == EINPROGRESS ? ETIMEDOUT : errno;
      continue;
    }
    const int on = 1;
    ::setsockopt(socket.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    auth::Channel channel(std::move(socket));
    HELIUM_TRY(channel.start_tls(tls, auth::Channel::Side::kClient, std::min(timeout, 4 * kExternalConnectTimeout)));
    return channel;
  }
  return fail_errno("connect", error);
}

}  // namespace

std::string encode_external(const ExternalEtcd& etcd) {
  return nlohmann::json(etcd).dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

Result<ExternalEtcd> decode_external(std::string_view text) try {
  const auto etcd = parse_json(text).get<ExternalEtcd>();
  if (etcd.urls.empty() || etcd.prefix.empty())
    return fail(ErrorCode::kInvalid, fmt::format("etcd/{} lacks the URLs or the prefix", kExternalFile));
  for (const std::string& url : etcd.urls) HELIUM_TRY(parse_etcd_url(url));
  return etcd;
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kInvalid, fmt::format("etcd/{} is malformed: {}", kExternalFile, error.what()));
}

bool uses_external_etcd(const std::filesystem::path& dir) {
  return ::access((member_dir(dir) / kExternalFile).c_str(), F_OK) == 0;
}

Result<std::optional<ExternalEtcd>> read_external_etcd(const std::filesystem::path& dir) {
  if (!uses_external_etcd(dir)) return std::optional<ExternalEtcd>();
  HELIUM_ASSIGN(const std::string text, read_text_file(member_dir(dir) / kExternalFile));
  HELIUM_ASSIGN(ExternalEtcd etcd, decode_external(text));
  return std::optional(std::move(etcd));
}

Result<ExternalConnection> connect_to_external(const ExternalEtcd& etcd, Timeout timeout) {
  std::string errors;
  const size_t first = preferred_attempt;
  for (size_t attempt = first; attempt < first + etcd.urls.size(); ++attempt) {
    const std::string& url = etcd.urls[attempt % etcd.urls.size()];
    Result<auth::Channel> channel = connect_to_url(etcd, url, timeout);
    if (channel) return ExternalConnection{std::move(*channel), attempt};
    errors += fmt::format("{}{}: {}", errors.empty() ? "" : "; ", url, channel.error().message);
    prefer_next_member(attempt);
  }
  return fail(ErrorCode::kUnavailable, fmt::format("could not connect to etcd ({})", errors),
              "Check that etcd runs, and that each control node has its certificates at the same paths.");
}

// Several threads may fail on one member at the same time, and must not skip the next one.
void prefer_next_member(size_t attempt) { preferred_attempt.compare_exchange_strong(attempt, attempt + 1); }

}  // namespace helium::state::etcd
