#include "control/election/etcd_member.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdlib>

#include "common/base/log.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/error_codes.h"
#include "control/store/etcd/client.h"
#include "control/store/etcd/state_log.h"

namespace helium::election {
namespace {

std::string peer_url_of(const state::NodeConfig& node) { return node::etcd_url(node.host, node::etcd_peer_port(node)); }

Result<EtcdFiles> make_member_files(const state::Cluster& cluster, const state::NodeConfig& node,
                                    const std::vector<state::etcd::Member>& members) {
  HELIUM_ASSIGN(EtcdFiles files, issue_member_credentials(cluster, node));
  const std::string name = fmt::format("node-{}", node.id), url = peer_url_of(node);
  std::vector<std::string> peers{name + "=" + url};
  for (const state::etcd::Member& each : members) {
    if (each.peer_url != url) peers.push_back(fmt::format("member-{}={}", each.id, each.peer_url));
  }
  files[node::kEtcdOptionsFile] =
      fmt::format("--name={}\n--initial-advertise-peer-urls={}\n--initial-cluster={}\n--initial-cluster-state={}\n",
                  name, url, fmt::join(peers, ","), members.empty() ? "new" : "existing");
  return files;
}

}  // namespace

Status check_machine_can_use_etcd(const EtcdFiles& files) {
  if (!files.contains(state::etcd::kExternalFile)) return without_value(node::find_etcd_program());
  HELIUM_ASSIGN(const auto external, state::etcd::decode_external(files.at(state::etcd::kExternalFile)));
  return state::etcd::check_external_etcd(external, false);
}

Status start_etcd(const state::Cluster& cluster, const state::NodeConfig& own) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  HELIUM_TRY(node::find_etcd_program());
  const node::Daemon daemon = node::etcd_daemon(cluster, own);
  ::unlink((daemon.files.pid_file.string() + ".stopped").c_str());
  if (node::find_daemon(daemon)) return {};
  print_line("Starting etcd at '{}'.", to_string(daemon.status));
  const Status launched = node::launch_daemon(daemon);
  return launched || node::find_daemon(daemon) ? Status()
                                               : launched;  // helium_node may have started it at the same time.
}

Status stop_etcd(const state::Cluster& cluster, node::StopMode mode) {
  const state::NodeConfig* const own = cluster.config.find_node(cluster.config.own_node);
  return own != nullptr && node::has_etcd_member(cluster) ? node::stop_daemons({node::etcd_daemon(cluster, *own)}, mode)
                                                          : Status();
}

Status install_etcd_member(const state::Cluster& cluster, const EtcdFiles& files) {
  if (node::has_etcd_member(cluster)) return {};
  const std::filesystem::path dir = state::etcd::member_dir(cluster.dir());
  HELIUM_TRY(make_dirs(dir));
  // Whoever can reach the socket in this directory can read and change the state.
  if (::chmod(dir.c_str(), 0700) != 0) return fail_errno("set the permissions of etcd's directory", errno);
  if (const auto external = files.find(state::etcd::kExternalFile); external != files.end())
    return write_durable(dir / external->first, as_bytes(external->second));
  for (const char* name : {"ca.crt", "member.crt", "member.key", node::kEtcdOptionsFile}) {
    if (!files.contains(name)) return fail(ErrorCode::kInvalid, fmt::format("etcd's file '{}' is missing", name));
    if (std::string_view(name) == node::kEtcdOptionsFile) HELIUM_TRY(update_revocation_list(cluster.config, dir));
    HELIUM_TRY(write_durable(dir / name, as_bytes(files.at(name))));
  }
  return {};
}

Status create_first_etcd_member(const state::Cluster& cluster) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  if (node::has_etcd_member(cluster)) return {};
  HELIUM_TRY(store_first_etcd_ca(cluster));
  HELIUM_ASSIGN(const EtcdFiles files,
                make_member_files(cluster, *cluster.config.find_node(cluster.config.own_node), {}));
  return install_etcd_member(cluster, files);
}

Result<EtcdFiles> files_for_external_etcd(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::string text,
                read_text_file(state::etcd::member_dir(cluster.dir()) / state::etcd::kExternalFile));
  return EtcdFiles{{state::etcd::kExternalFile, text}};
}

Status hand_over_raft_leadership(const state::Cluster& cluster, const std::vector<state::NodeConfig>& successors) {
  if (!node::has_etcd_member(cluster)) return {};
  const state::etcd::Client client(cluster.dir());
  HELIUM_ASSIGN(const bool is_raft_leader, client.is_raft_leader());
  if (!is_raft_leader) return {};
  HELIUM_ASSIGN(const std::vector<state::etcd::Member> members, client.list_members());
  for (const state::NodeConfig& each : successors) {
    const auto member = std::ranges::find(members, peer_url_of(each), &state::etcd::Member::peer_url);
    // A transfer to a member that is down would hold up all writes.
    if (member == members.end() || member->is_learner ||
        !tcp_connect({each.host, node::etcd_peer_port(each)}, std::chrono::seconds(1)))
      continue;
    HELIUM_TRY(client.transfer_raft_leadership(*member));
    log::info("another member is now etcd's leader", {{"node", each.name}});
    break;
  }
  return {};
}

Status check_etcd_accepts(const state::Cluster& cluster, const state::NodeConfig& node) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  HELIUM_ASSIGN(const std::vector<state::etcd::Member> members, state::etcd::Client(cluster.dir()).list_members());
  const auto learner = std::ranges::find_if(members, &state::etcd::Member::is_learner);
  if (learner == members.end() || std::ranges::count(members, peer_url_of(node), &state::etcd::Member::peer_url) > 0)
    return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("the control node at {} has not finished joining", learner->peer_url),
              "Finish its join, or remove it with 'helium node remove'. Then run this command again.");
}

Result<EtcdFiles> add_etcd_member(const state::Cluster& cluster, const state::NodeConfig& node) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return files_for_external_etcd(cluster);
  const state::etcd::Client client(cluster.dir());
  HELIUM_ASSIGN(const std::vector<state::etcd::Member> members, client.list_members());
  HELIUM_ASSIGN(EtcdFiles files, make_member_files(cluster, node, members));
  if (std::ranges::count(members, peer_url_of(node), &state::etcd::Member::peer_url) == 0) {
    HELIUM_TRY(check_etcd_accepts(cluster, node));
    HELIUM_TRY(client.add_learner(peer_url_of(node)));
  }
  return files;
}

Status remove_etcd_member(const state::Cluster& cluster, const state::NodeConfig& node) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  const state::etcd::Client client(cluster.dir());
  HELIUM_ASSIGN(const std::vector<state::etcd::Member> members, client.list_members());
  const auto member = std::ranges::find(members, peer_url_of(node), &state::etcd::Member::peer_url);
  return member == members.end() ? Status() : client.remove(*member);
}

Status maintain_etcd_members(state::Cluster& cluster) {
  if (state::etcd::uses_external_etcd(cluster.dir())) return {};
  const state::etcd::Client client(cluster.dir());
  // List the members first. A node is in the configuration before it becomes a member.
  HELIUM_ASSIGN(const std::vector<state::etcd::Member> members, client.list_members());
  HELIUM_TRY(cluster.refresh());
  for (const state::etcd::Member& member : members) {
    const bool is_wanted = std::ranges::any_of(cluster.config.nodes, [&](const state::NodeConfig& each) {
      return each.has_role(state::NodeRole::kControl) && peer_url_of(each) == member.peer_url;
    });
    if (!is_wanted)
      HELIUM_TRY(client.remove(member));
    else if (member.is_learner && client.promote(member))
      log::info("an etcd member has caught up, and now counts toward the majority", {{"member", member.peer_url}});
  }
  return {};
}

}  // namespace helium::election
