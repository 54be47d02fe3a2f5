// Implements `helium node prepare-stop` and `helium node ready`.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <string>
#include <thread>
#include <utility>

#include "cli/offline/nodes/node_commands.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/http/client.h"
#include "control/admin/nodes.h"
#include "control/election/leadership.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "node/daemons/node_orders.h"
#include "node/daemons/restart_messages.h"

namespace helium::cli {
namespace {

constexpr Timeout kRestartPollInterval{300}, kRestartRequestTimeout{20'000};
constexpr uint64_t kRestartWaitSecondsMax = 365 * 86400;

Result<state::Cluster> open_own_node() {
  state::Cluster::acts_as_node = true;  // The control plane identifies the node by its token.
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(admin::check_has_network(cluster));
  HELIUM_TRY(node::check_not_removed(cluster));
  return cluster;
}

Result<node::RestartResponse> send_restart_request(const state::Cluster& cluster, const char* path) {
  HELIUM_ASSIGN(const std::string body, http::expect_ok(election::call_control_plane(cluster.config, "POST", path, "",
                                                                                     kRestartRequestTimeout)));
  return node::decode_message<node::RestartResponse>(body);
}

// Calls `check` at least once, and until nothing blocks or the time has passed. Returns the last blockers.
Result<std::string> wait_while_blocked(state::Cluster& cluster, const std::string& timeout,
                                       const std::function<Result<node::RestartResponse>()>& check) {
  HELIUM_ASSIGN(const uint64_t seconds, parse_duration(timeout));
  const auto deadline =
      std::chrono::steady_clock::now() + std::chrono::seconds(std::min(seconds, kRestartWaitSecondsMax));
  for (std::string printed;; std::this_thread::sleep_for(kRestartPollInterval)) {
    HELIUM_TRY(cluster.refresh());
    const Result<node::RestartResponse> response = check();
    if (response && response->blockers.empty()) {
      for (const std::string& warning : response->warnings) print_progress("warning: {}", warning);
      return "";
    }
    std::string blockers = response ? fmt::format("{}", fmt::join(response->blockers, "; ")) : response.error().message;
    if (std::chrono::steady_clock::now() >= deadline) return blockers;
    if (std::exchange(printed, blockers) != blockers) print_progress("Waiting: {} ...", blockers);
  }
}

}  // namespace

Status prepare_node_stop(const std::string& timeout) {
  HELIUM_ASSIGN(state::Cluster cluster, open_own_node());
  const auto is_running = [](const node::Daemon& each) { return node::find_daemon(each).has_value(); };
  if (std::ranges::none_of(node::all_daemons(cluster), is_running)) {
    print_line("This node is not running, so there is nothing to prepare.");
    return {};
  }
  HELIUM_ASSIGN(const std::string blockers, wait_while_blocked(cluster, timeout, [&] {
                  return send_restart_request(cluster, node::kPrepareStopPath);
                }));
  if (!blockers.empty())
    return fail(ErrorCode::kTimeout, "this node cannot stop yet without disturbing clients: " + blockers,
                "Check 'helium status' on a control node. Then run this command again, or end the preparation with "
                "'helium node prepare-stop --cancel'.");
  print_line("This node can stop now.");
  return {};
}

Status cancel_node_stop() {
  HELIUM_ASSIGN(const state::Cluster cluster, open_own_node());
  HELIUM_TRY(send_restart_request(cluster, node::kCancelStopPath));
  print_line("This node takes work again.");
  return {};
}

Status wait_until_node_is_ready(const std::string& timeout) {
  HELIUM_ASSIGN(state::Cluster cluster, open_own_node());
  const auto check = [&]() -> Result<node::RestartResponse> {
    // Without this check, the control plane could answer from a report that is older than the restart.
    HELIUM_TRY(check_contact_with_control(cluster));
    return send_restart_request(cluster, node::kReadyPath);
  };
  HELIUM_ASSIGN(const std::string blockers, wait_while_blocked(cluster, timeout, check));
  if (!blockers.empty()) return fail(ErrorCode::kTimeout, "this node is not ready: " + blockers);
  print_line("This node is ready.");
  return {};
}

}  // namespace helium::cli
