// A cluster's keys, as commands and helium_control use them (docs/security.md). Blocking; safe from any thread.

#pragma once

#include "auth/keyring.h"
#include "cluster/cluster.h"

namespace helium::cluster {

inline std::filesystem::path keys_folder(const Cluster& cluster) { return cluster.folder() / "keys"; }
// Empty with authentication off.
std::filesystem::path credentials_file(const Cluster& cluster, const std::string& holder);

// cloud_admin's password is $HELIUM_ADMIN_PASSWORD, or a random one. Says where it is kept.
Status create_keys(const Cluster& cluster);
// Errors say what to do, also with authentication off.
Result<auth::Keyring> open_keys(const Cluster& cluster);

// This process speaks as the control plane from now on. Without the keys it cannot: it can still stop the cluster, and no more.
void become_control(const Cluster& cluster);

// Gives a storage daemon that is about to be launched its credentials, and adds them to its arguments.
Status admit_daemon(const Cluster& cluster, const auth::Claims& claims, std::vector<std::string>& argv);

}  // namespace helium::cluster
