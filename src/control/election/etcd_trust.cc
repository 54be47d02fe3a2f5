#include "control/election/etcd_trust.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <netdb.h>
#include <signal.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <vector>

#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/state/work_lock.h"
#include "control/election/etcd_certificates.h"

namespace helium::election {
namespace {

constexpr const char* kEtcdKind = "etcd";
constexpr std::string_view kMemberPrefix = "member-";

std::string member_document_id(const state::NodeConfig& node) { return fmt::format("{}{}", kMemberPrefix, node.id); }

Result<state::WorkLock> lock_etcd_ca(const state::Cluster& cluster) {
  return state::WorkLock::acquire(cluster, "the CA of etcd");
}

}  // namespace

// A member's serial number is its node's id, and ids are never used again. etcd reads the file for each connection.
Status update_revocation_list(const state::ClusterConfig& config, const std::filesystem::path& dir) {
  std::vector<uint64_t> removed;
  for (state::NodeId id = 1; id <= config.last_node_id; ++id) {
    if (config.find_node(id) == nullptr) removed.push_back(id);
  }
  // Each signature differs, so a second file shows whether the list is current.
  const std::string summary = fmt::format("{}\n", fmt::join(removed, " "));
  if (read_text_file(dir / "revoked_nodes") == summary) return {};
  PemIdentity member;
  HELIUM_ASSIGN(member.key, read_text_file(dir / "member.key"));
  HELIUM_ASSIGN(member.certificate, read_text_file(dir / "member.crt"));
  HELIUM_ASSIGN(const std::string list, make_revocation_list(member, removed));
  HELIUM_TRY(write_durable(dir / node::kRevocationListFile, as_bytes(list)));
  return write_durable(dir / "revoked_nodes", as_bytes(summary));
}

Status store_first_etcd_ca(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const PemIdentity ca, create_etcd_ca());
  return cluster.state().put({{kEtcdKind, "ca.key", "", ca.key}, {kEtcdKind, "ca.crt", "", ca.certificate}});
}

Result<EtcdFiles> issue_member_credentials(const state::Cluster& cluster, const state::NodeConfig& node) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_etcd_ca(cluster));
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kEtcdKind));
  std::map<std::string, std::string> stored;
  for (const state::Document& each : documents) stored[each.id] = each.body;
  HELIUM_ASSIGN(const PemIdentity member,
                issue_etcd_certificate({stored["ca.key"], stored["ca.crt"]}, node.host, node.id));
  // After a repeated join, the node may have any of the certificates that were issued for it.
  const std::string id = member_document_id(node);
  HELIUM_TRY(cluster.state().put({{kEtcdKind, id, "", stored[id] + member.certificate}}));
  return EtcdFiles{{"ca.crt", stored["ca.crt"]}, {"member.crt", member.certificate}, {"member.key", member.key}};
}

Result<bool> replace_exposed_etcd_ca(state::Cluster& cluster) {
  if (!node::has_etcd_member(cluster)) return false;
  HELIUM_ASSIGN(const state::WorkLock lock, lock_etcd_ca(cluster));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kEtcdKind));
  std::vector<state::Document> changes;
  std::string remaining;
  for (const state::Document& each : documents) {
    if (std::ranges::count(cluster.config.nodes, each.id, member_document_id) > 0)
      remaining += each.body;
    else if (each.id.starts_with(kMemberPrefix))
      changes.push_back({kEtcdKind, each.id, "", ""});
  }
  if (changes.empty()) return false;
  // The members trust each other's certificates directly from now on, so they can restart in any order.
  HELIUM_ASSIGN(const PemIdentity ca, create_etcd_ca());
  changes.push_back({kEtcdKind, "ca.key", "", ca.key});
  changes.push_back({kEtcdKind, "ca.crt", "", ca.certificate + remaining});
  HELIUM_TRY(cluster.state().put(changes));
  return true;
}

Status update_etcd_trust(const state::Cluster& cluster, const node::Daemon& member) {
  HELIUM_TRY(update_revocation_list(cluster.config, member.files.dir));
  HELIUM_ASSIGN(const state::Document trusted, cluster.state().find(kEtcdKind, "ca.crt"));
  HELIUM_ASSIGN(const std::string installed, read_text_file(member.files.dir / "ca.crt"));
  if (installed == trusted.body) return {};
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster, Timeout(0)));
  log::info("restarting etcd, because its CA was replaced");
  // Stop it first, so that no crash leaves the old process running with the new file. A clean stop would wait for the
  // other members, which are restarting too.
  process::signal_daemon(member.files.pid_file, SIGKILL);
  if (!process::wait_until_stopped(member.files.pid_file, std::chrono::seconds(10)))
    return fail(ErrorCode::kTimeout, "etcd did not exit");
  return write_durable(member.files.dir / "ca.crt", as_bytes(trusted.body));
}

}  // namespace helium::election
