// Access to a cluster's keys for commands and helium_control (docs/operations/security.md). The functions block and are
// thread safe.

#pragma once

#include "common/auth/keyring.h"
#include "control/state/cluster.h"

namespace helium::state {

inline std::filesystem::path keys_dir(const Cluster& cluster) { return cluster.dir() / "keys"; }
// Returns the path of the credentials file of `principal`, such as "broker", or an empty path if authentication is off.
std::filesystem::path credentials_file(const Cluster& cluster, const std::string& principal);

// Creates the cluster's keys and prints how to find cloud_admin's password. The password is $HELIUM_ADMIN_PASSWORD, or
// else random.
Status create_keys(const Cluster& cluster);
// Opens the keyring. Fails if authentication is off. Errors include advice for the user.
Result<auth::Keyring> open_keys(const Cluster& cluster);

// Returns the name of a daemon's credentials file, such as "safekeeper-1".
std::string credentials_name(const auth::Claims& claims);
// Makes the keyring and this machine's credentials files list the configuration's safekeepers and nodes.
Status publish_trust(const Cluster& cluster);

// Makes this process authenticate as the control plane from now on. helium_node, and all processes on a node without
// the control role, authenticate as their node. If the keys are missing, the process can still stop the cluster, but
// nothing else.
void authenticate_process(const Cluster& cluster);

// Issues credentials for a storage daemon that is about to be launched, and adds them to its arguments.
Status issue_daemon_credentials(const Cluster& cluster, const auth::Claims& claims, std::vector<std::string>& argv);

}  // namespace helium::state
