// Who has a port on this machine.
//
// Some of our default ports lie where the kernel takes local ports for outgoing connections: such a connection may have one
// for a moment, or for as long as it lives. So a taken port is waited for, and whoever has it is named.

#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "base/result.h"
#include "cluster/process.h"
#include "io/net.h"

namespace helium::cluster {

bool is_port_free(const HostPort& address);

// Who has the port; pid 0 when it cannot be seen (another user's process, another container, a connection that has ended).
struct PortUser {
  pid_t pid = 0;
  std::string command;
  std::string folder;    // where one of Helium's own programs works: that is whose it is
  bool listens = false;  // or it is the local end of an outgoing connection
};
std::optional<PortUser> find_port_user(uint16_t port);
// "'nginx' (pid 4711)", "'pageserver' (pid 77) in '/x/.helium/pageserver_1'", "an outgoing connection of 'psql' (pid 12)".
std::string describe(const std::optional<PortUser>& user);

// Waits some seconds for a port that a connection or one of Helium's programs has, and says so after one. kExists when it stays
// taken: names who has the port and what we want it for; `remedy` says what else can be done ("stop that program, or …").
Status wait_for_port(const HostPort& address, std::string_view purpose, std::string_view remedy);

// A daemon that runs in its folder on its port without a pid file that says so gets one: it is found from then on.
// Then as running_pid().
std::optional<pid_t> find_daemon(const std::string& program, const DaemonFiles& files, uint16_t port);

}  // namespace helium::cluster
