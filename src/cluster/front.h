// The daemons that face users: the control plane with its API, and the proxy.
#pragma once

#include "cluster/daemons.h"

namespace helium::cluster {

// "control", then "proxy".
std::vector<Daemon> front_daemons(const Cluster& cluster);
std::vector<Daemon> all_daemons(const Cluster& cluster);  // storage first
// Where one does not run, and nobody chose its ports, those that are taken are exchanged, and that is said. Call under the lock.
Status move_taken_front_ports(Cluster& cluster);

std::string api_url(const ClusterConfig& config);
// Where this machine reaches it.
HostPort local_address(const FrontPorts& front);

}  // namespace helium::cluster
