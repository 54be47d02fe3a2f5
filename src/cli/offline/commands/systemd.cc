#include "cli/offline/commands/systemd.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/state/error_codes.h"

namespace helium::cli {
namespace {

// The test for a running systemd is that of sd_booted(3).
bool has_packaged_unit(const state::Cluster& cluster) {
  return cluster.dir() == state::packaged_cluster_dir() && ::access("/run/systemd/system", F_OK) == 0;
}

// Runs "systemctl VERB helium.service". A failure is only a warning, because the cluster also works without the unit.
void control_unit(const std::string& verb) {
  const Result<process::ProgramResult> result = process::run_program({"/bin/systemctl", verb, "helium.service"}, "");
  if (!result || result->status != 0)
    print_progress("warning: could not {} helium.service. Run 'journalctl -u helium' to see why.", verb);
}

}  // namespace

Status start_cluster_and_unit(bool with_endpoints) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::locate());
  if (with_endpoints && has_packaged_unit(cluster) && cluster.exists()) {
    print_line("Starting helium.service.");
    control_unit("start");
  }
  // This reports the state of each daemon, and starts those that were stopped while the unit was active.
  return start_cluster(with_endpoints);
}

Status stop_cluster_and_unit(node::StopMode mode) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::locate());
  // The cluster is stopped first, because the unit knows no stop mode and prints nothing here.
  const Status stopped = stop_cluster(mode);
  const bool is_down = stopped || stopped.error().code == kUncleanStop;
  if (is_down && has_packaged_unit(cluster)) control_unit("stop");
  return stopped;
}

ReadyNotification::ReadyNotification() {
  if (const char* name = std::getenv("NOTIFY_SOCKET")) socket_name_ = name;
  ::unsetenv("NOTIFY_SOCKET");
}

Status ReadyNotification::send() const {
  if (socket_name_.empty()) return {};
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const size_t length = socket_name_.copy(address.sun_path, sizeof address.sun_path);
  if (address.sun_path[0] == '@') address.sun_path[0] = '\0';  // The name is in the abstract namespace.
  const Fd socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  constexpr std::string_view kMessage = "READY=1";
  if (::sendto(socket.get(), kMessage.data(), kMessage.size(), 0, reinterpret_cast<const sockaddr*>(&address),
               static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length)) < 0)
    return fail_errno("notify systemd", errno);
  return {};
}

}  // namespace helium::cli
