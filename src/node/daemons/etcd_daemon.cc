#include "node/daemons/etcd_daemon.h"

#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>
#include <sstream>
#include "common/io/durable_file.h"

namespace helium::node {
namespace {

// etcd listens only on an IP address. This returns the one on which the node's other daemons listen.
Result<std::string> listen_address_of(const std::string& host) {
  HELIUM_ASSIGN(const Fd listener, tcp_listen({host, 0}));
  sockaddr_storage address{};
  socklen_t size = sizeof(address);
  char text[NI_MAXHOST] = "";
  if (::getsockname(listener.get(), reinterpret_cast<sockaddr*>(&address), &size) != 0 ||
      ::getnameinfo(reinterpret_cast<sockaddr*>(&address), size, text, sizeof(text), nullptr, 0, NI_NUMERICHOST) != 0)
    return fail(ErrorCode::kIo, fmt::format("could not find the address of '{}'", host));
  return std::string(text);
}

}  // namespace

std::string etcd_url(const std::string& host, uint16_t port) {
  return host.contains(':') ? fmt::format("https://[{}]:{}", host, port) : fmt::format("https://{}:{}", host, port);
}

Result<std::filesystem::path> find_etcd_program() {
  const char* const path = std::getenv("PATH");
  std::istringstream dirs(fmt::format("{}:/usr/local/bin:/usr/bin", path != nullptr ? path : ""));
  for (std::string dir; std::getline(dirs, dir, ':');) {
    if (dir.starts_with('/') && ::access((dir + "/etcd").c_str(), X_OK) == 0) return dir + "/etcd";
  }
  return fail(ErrorCode::kNotFound, "a cluster with several control nodes needs the program etcd on each of them",
              "Install etcd 3.4 or 3.5. Debian's package is etcd-server, and Helium does not use its service.");
}

Daemon etcd_daemon(const state::ClusterDir& cluster, const state::NodeConfig& own) {
  const std::filesystem::path dir = state::etcd::member_dir(cluster.dir());
  const std::string client_url = fmt::format("unix://{}", state::etcd::kClientSocket);
  Daemon daemon;
  daemon.id = daemon.name = kEtcdId;
  daemon.program = find_etcd_program().value_or("/usr/bin/etcd").string();
  daemon.files = {dir, dir / "etcd.pid", dir / "etcd.log"};
  daemon.status = {own.host, etcd_peer_port(own)};
  daemon.arguments = {"--data-dir=" + (dir / "data").string(), "--listen-client-urls=" + client_url,
                      "--advertise-client-urls=" + client_url, "--peer-client-cert-auth",
                      "--peer-trusted-ca-file=ca.crt", "--peer-cert-file=member.crt", "--peer-key-file=member.key",
                      fmt::format("--peer-crl-file={}", kRevocationListFile),
                      // A peer's connection may come from another address than the one in its certificate.
                      "--experimental-peer-skip-client-san-verification",
                      // A member that returns from a partition must not force an election.
                      "--pre-vote",
                      // The strict check refuses a learner while any member is down or has only just joined.
                      "--strict-reconfig-check=false", "--auto-compaction-mode=revision",
                      "--auto-compaction-retention=1000", "--quota-backend-bytes=8589934592",
                      // etcd keeps the log entries since its last snapshot in memory, and 5,000 older ones.
                      "--snapshot-count=1000", "--logger=zap", "--log-level=error"};
  daemon.add_credentials = [dir, address = daemon.status](std::vector<std::string>& argv) -> Status {
    HELIUM_ASSIGN(const std::string options, read_text_file(dir / kEtcdOptionsFile));
    HELIUM_ASSIGN(const std::string host, listen_address_of(address.host));
    // etcd does not replace the socket that it has left behind in a crash.
    if (!process::running_pid(dir / "etcd.pid")) ::unlink((dir / state::etcd::kClientSocket).c_str());
    std::istringstream lines(options);
    for (std::string line; std::getline(lines, line);) argv.push_back(line);
    argv.push_back("--listen-peer-urls=" + etcd_url(host, address.port));
    return {};
  };
  return daemon;
}

bool has_etcd_member(const state::ClusterDir& cluster) {
  return ::access((state::etcd::member_dir(cluster.dir()) / kEtcdOptionsFile).c_str(), F_OK) == 0;
}

}  // namespace helium::node
