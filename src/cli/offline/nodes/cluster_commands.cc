#include "cli/offline/nodes/cluster_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <string>

#include "cli/offline/nodes/local_node.h"
#include "cli/prompt.h"
#include "cli/remote/admin_command.h"
#include "cli/offline/settings/config_commands.h"
#include "common/base/ids.h"
#include "common/base/output.h"
#include "control/store/etcd/external.h"
#include "control/store/etcd/replica.h"
#include "control/store/etcd/state_log.h"
#include "control/election/etcd_member.h"
#include "control/election/etcd_trust.h"

namespace helium::cli {
namespace {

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
             HELIUM_ADMIN_ACTION(finalize_upgrade));
}

void add_placement_command(CommandLine& line) {
  static admin::PlacementOptions options;
  CLI::App* command = add_action(line, *line.app.get_subcommand("cluster"), "placement",
                                 "Show or change how a cluster on several machines reacts to failures.",
                                 HELIUM_ADMIN_ACTION(configure_placement, options));
  command->add_option("--replace-after", options.replace_after,
                      "Time after which a safekeeper or a secondary that is down is replaced, such as 5min.");
  command->add_option("--return-delay", options.return_delay,
                      "Time for which a node gets no work after it has returned. It doubles with each recent failure.");
  command->add_option(
      "--failover-window", options.failover_window,
      "After two failovers within this time, a project or endpoint waits as long again. 0s removes the limit.");
  CLI::Option* pause = command->add_flag("--pause", options.pause, "Begin no further moves or failovers.");
  command->add_flag("--resume", options.resume, "End a pause.")->excludes(pause);
  command->add_flag("--json", options.as_json,
                    "Print the nodes, the moves in progress and the violated rules as JSON.");
}

void add_isolate_command(CommandLine& line) {
  add_deletion_flag(
      add_action(line, *line.app.get_subcommand("cluster"), "isolate",
                 "Run each endpoint in its own sandbox from now on. This stops all endpoints, and empties "
                 "their unlogged tables. See docs/operations/isolation.md.",
                 HELIUM_ADMIN_ACTION(isolate_cluster, confirmation())));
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
  HELIUM_TRY(
      election::install_etcd_member(cluster, {{state::etcd::kExternalFile, state::etcd::encode_external(etcd)}}));
  print_line("With several control nodes, the state is in the existing etcd cluster, under '{}'.", etcd.prefix);
  return {};
}

}  // namespace helium::cli
