// Reaches helium_control on this machine through its Unix socket (docs/protocols/admin.md). The functions block.
#pragma once

#include "cli/remote/api_client.h"
#include "common/http/message.h"
#include "control/store/cluster.h"

namespace helium::cli {

// A daemon that hangs makes this call wait for a few seconds.
bool control_daemon_responds(const state::Cluster& cluster);

// Starts helium_control and no other daemon. Reloads the cluster.
Status start_control_for_command(state::Cluster& cluster);

// Sends a request, and waits as long as the daemon needs. Returns kTimeout if the daemon exited or hung before it
// responded, in which case it may have executed the request.
Result<http::Response> call_control_daemon(std::string_view method, const std::string& target, const std::string& body,
                                           IfStopped if_stopped);

// Moves a stopped user-facing daemon to free ports if its ports are in use and the user did not choose them. Prints the
// change. The caller must hold the cluster lock.
Status move_taken_front_ports(state::Cluster& cluster);

// Returns the id of the cluster's default project, or an empty string.
std::string local_default_project();

// Starts the cluster, unless its control plane and its proxy are running.
Status start_unless_running();

}  // namespace helium::cli
