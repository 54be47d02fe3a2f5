#include "cli/nodes/leader_commands.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <iostream>
#include <iterator>
#include <string_view>
#include <thread>

#include "common/base/output.h"
#include "control/state/etcd/replica.h"
#include "control/state/sqlite/sqlite_record_store.h"
#include "node/daemons/leader/remote_command.h"

namespace helium::cli {
namespace {

// The commands, and groups of commands, that change the state without the API. All others read this node's replica,
// manage this node's daemons, or use the API, which helium_control forwards.
constexpr std::string_view kLeaderCommands[] = {"api-key",
                                                "auth revoke",
                                                "auth rotate",
                                                "auth token",
                                                "cluster confirm",
                                                "cluster finalize",
                                                "cluster isolate",
                                                "cluster placement",
                                                "config set",
                                                "config unset",
                                                "connection-string",
                                                "console",
                                                "endpoint",
                                                "admin fsck",
                                                "node drain",
                                                "node remove",
                                                "node revoke-tokens",
                                                "node token",
                                                "node undrain",
                                                "org",
                                                "admin pageserver drain",
                                                "admin pageserver remove",
                                                "sso",
                                                "tenant",
                                                "timeline",
                                                "user",
                                                "verify"};
// These commands need the leader's machine too, but they use the files or the terminal of the user's machine.
constexpr std::string_view kUnforwardableCommands[] = {"timeline import", "timeline export"};

constexpr auto kLeaderTimeout = std::chrono::seconds(15);

Result<std::optional<int>> forward_command(const state::Cluster& cluster, const std::string& path,
                                           const node::RemoteCommand& command, bool may_forward) {
  const auto deadline = std::chrono::steady_clock::now() + kLeaderTimeout;
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    HELIUM_ASSIGN(const state::NodeId id, node::wait_for_leader(cluster, kLeaderTimeout));
    if (id == cluster.config.own_node) return std::optional<int>();
    const state::NodeConfig* const leader = cluster.config.find_node(id);
    if (leader == nullptr || !may_forward)
      return fail(ErrorCode::kUnavailable, fmt::format("'helium {}' works only on the leader's machine", path),
                  leader != nullptr ? fmt::format("Run it on {}.", leader->host) : "Try again.");
    const Result<process::ProgramResult> result = node::run_command_on(*leader, command);
    if (!result && result.error().code == ErrorCode::kUnavailable && std::chrono::steady_clock::now() < deadline)
      continue;  // The command has not run.
    if (!result) return fail(result.error());
    print_to(stderr, "{}", result->error);
    print_to(stdout, "{}", result->output);
    // The user's next command may read this node's replica. helium_control catches up too, but a moment later.
    if (state::SqliteRecordStore replica; replica.open(cluster.dir() / "control.db", false))
      (void)state::catch_up(cluster.dir(), replica);
    return std::optional(result->status);
  }
}

}  // namespace

Result<std::optional<int>> run_on_leader_if_needed(const CLI::App& app, const std::vector<std::string>& arguments,
                                                   bool is_forwarded) {
  std::string path;
  bool needs_leader = false;
  const CLI::App* command = &app;
  while (!command->get_subcommands().empty()) {
    command = command->get_subcommands().front();
    path += (path.empty() ? "" : " ") + command->get_name();
    needs_leader |= std::ranges::count(kLeaderCommands, path) > 0;
  }
  needs_leader &= command->get_option_no_throw("--context") == nullptr;
  const bool is_forwardable = needs_leader && std::ranges::count(kUnforwardableCommands, path) == 0;
  if (is_forwarded && !is_forwardable)
    return fail(ErrorCode::kInvalid, fmt::format("'helium {}' cannot be run from another node", path));
  if (!needs_leader) return std::optional<int>();
  const Result<state::Cluster> unopened = state::Cluster::locate();
  if (!unopened || !state::etcd::is_follower(unopened->dir())) return std::optional<int>();

  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  const char* const project = std::getenv("HELIUM_PROJECT");
  node::RemoteCommand remote{arguments, "", project != nullptr ? project : ""};
  if (std::ranges::count(arguments, "--client-secret-stdin") + std::ranges::count(arguments, "--from-stdin") > 0)
    remote.input.assign(std::istreambuf_iterator<char>(std::cin), {});
  return forward_command(cluster, path, remote, is_forwardable && !is_forwarded);
}

}  // namespace helium::cli
