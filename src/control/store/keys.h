// Access to a cluster's keys for commands and helium_control (docs/operations/security.md). The functions block and are
// thread safe.

#pragma once

#include "control/store/cluster.h"

namespace helium::state {

// Creates the cluster's keys and prints how to find cloud_admin's password. The password is $HELIUM_ADMIN_PASSWORD, or
// else random.
Status create_keys(const Cluster& cluster);
// Makes the keyring and this machine's credentials files list the configuration's safekeepers and nodes.
Status publish_trust(const Cluster& cluster);

}  // namespace helium::state
