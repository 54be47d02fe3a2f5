#include "cli/nodes/cluster_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <string>

#include "cli/nodes/local_node.h"
#include "cli/nodes/node_commands.h"
#include "common/base/ids.h"
#include "common/base/output.h"
#include "control/api/console/node_overview.h"
#include "control/backup/state_upload.h"
#include "control/nodes/releases.h"
#include "control/state/etcd/external.h"
#include "control/state/etcd/replica.h"
#include "control/state/etcd/state_log.h"
#include "node/daemons/leader/etcd_member.h"
#include "node/daemons/leader/etcd_trust.h"

namespace helium::cli {
namespace {

Status finalize_upgrade() {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  if (!cluster.config.has_network()) {
    print_line("This cluster runs on one machine, where an upgrade is final at once.");
    return {};
  }
  const Result<nodes::RecentReports> reports = api::fetch_recent_reports(cluster.config);
  if (!reports)
    return fail(ErrorCode::kUnavailable, "the control plane does not respond: " + reports.error().message,
                "Run 'helium start', and then this command again.");
  uint32_t before = 0;
  // The check runs under the lock, so that a node which has just joined is not overlooked.
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const uint32_t version, nodes::version_to_finalize(config, *reports, state::own_release()));
    before = config.cluster_version;
    config.cluster_version = std::max(before, version);
    return {};
  }));
  // A restore with the previous release must refuse the cluster too.
  if (const Status uploaded = backup::upload_state(cluster); !uploaded)
    return fail(ErrorCode::kUnavailable, uploaded.error().message, "Run the same command again.");
  warn_of_outdated_nodes(cluster);
  print_line("The upgrade to Helium {} {} final. The cluster version is {}.", state::own_release().name,
             before == cluster.config.cluster_version ? "was already" : "is now", cluster.config.cluster_version);
  return {};
}

state::etcd::ExternalEtcd& given_etcd() {
  static state::etcd::ExternalEtcd given{.prefix = "/helium"};
  return given;
}

// Completes the options, and checks that they can be used.
Result<state::etcd::ExternalEtcd> check_etcd_options(const state::Cluster& cluster, state::etcd::ExternalEtcd etcd) {
  if (node::has_etcd_member(cluster))
    return fail(ErrorCode::kInvalid, "this cluster already runs etcd itself, and cannot move to another etcd cluster",
                "Omit --etcd.");
  for (std::string* file : {&etcd.ca_file, &etcd.cert_file, &etcd.key_file}) {
    if (!file->empty()) *file = std::filesystem::absolute(*file).lexically_normal();
  }
  const bool has_state = state::etcd::is_replica(cluster.dir());
  HELIUM_ASSIGN(const auto stored, state::etcd::read_external_etcd(cluster.dir()));
  // The random part keeps clusters apart, including a restored cluster and its original.
  if (!etcd.prefix.ends_with('/')) etcd.prefix += '/';
  etcd.prefix = has_state && stored ? stored->prefix : fmt::format("{}{:016x}/", etcd.prefix, random_u64());
  HELIUM_TRY(state::etcd::check_external_etcd(etcd, has_state));
  return etcd;
}

}  // namespace

void add_finalize_command(CommandLine& line) {
  add_action(line, *line.app.get_subcommand("cluster"), "finalize",
             "End a rolling upgrade after all nodes run the new release. You cannot go back afterwards.",
             finalize_upgrade);
}

void add_etcd_options(CLI::App& enable_command) {
  state::etcd::ExternalEtcd& etcd = given_etcd();
  CLI::Option* const urls =
      enable_command
          .add_option("--etcd", etcd.urls,
                      "The https:// URLs of an existing etcd cluster, separated by commas. Default: Helium runs etcd "
                      "on the control nodes.")
          ->delimiter(',');
  const auto add = [&](const char* name, std::string& value, const char* description) {
    return enable_command.add_option(name, value, description)->needs(urls);
  };
  add("--etcd-ca-file", etcd.ca_file, "File with the CA of etcd's certificates. Default: the system's CAs.");
  CLI::Option* const certificate = add("--etcd-cert-file", etcd.cert_file, "File with a client certificate for etcd.");
  certificate->needs(add("--etcd-key-file", etcd.key_file, "File with that certificate's key.")->needs(certificate));
  add("--etcd-prefix", etcd.prefix, "Prefix of Helium's keys in etcd.")->capture_default_str();
}

Status with_etcd_options(const std::function<Status()>& enable) {
  if (given_etcd().urls.empty()) return enable();
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::etcd::ExternalEtcd etcd, check_etcd_options(cluster, given_etcd()));
  HELIUM_TRY(enable());
  HELIUM_TRY(node::install_etcd_member(cluster, {{state::etcd::kExternalFile, state::etcd::encode_external(etcd)}}));
  print_line("With several control nodes, the state is in the existing etcd cluster, under '{}'.", etcd.prefix);
  return {};
}

}  // namespace helium::cli
