// Finds out which process uses a TCP port on this machine.
//
// The default ports of endpoints lie in the kernel's ephemeral range, so an outgoing connection may hold one briefly or
// for its whole lifetime. The functions therefore wait for a port that is in use, and errors name the process that
// holds it.

#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "common/base/result.h"
#include "common/process/process.h"
#include "common/io/net.h"

namespace helium::process {

bool is_port_free(const HostPort& address);

// The process that holds a port. `pid` is 0 if it is not visible, because it belongs to another user or container, or
// the connection has been closed.
struct PortUser {
  pid_t pid = 0;
  std::string command;
  std::string dir;       // For one of Helium's programs, its working directory, which identifies its cluster.
  bool listens = false;  // False if the port is the local end of an outgoing connection.
};
std::optional<PortUser> find_port_user(uint16_t port);
// Describes the user of a port, for example "'nginx' (pid 4711)", "'pageserver' (pid 77) in '/x/.helium/pageserver_1'"
// or "an outgoing connection of 'psql' (pid 12)".
std::string describe(const std::optional<PortUser>& user);

// Waits a few seconds for a port that a connection or one of Helium's programs holds, and prints a message after one
// second. Returns kExists if the port stays in use. The error names the process that uses it and `purpose`, and
// `hint` becomes its hint.
Status wait_for_port(const HostPort& address, std::string_view purpose, std::string_view hint);

// Like running_pid(), but also finds a daemon without a valid pid file if it runs in its directory and listens on its
// port. In that case it writes a new pid file.
std::optional<pid_t> find_daemon(const std::string& program, const DaemonFiles& files, uint16_t port);
// Writes a pid file for the process and returns its pid, if it is `program` and runs in the daemon's directory.
std::optional<pid_t> adopt_if_daemon(const std::string& program, const DaemonFiles& files, pid_t pid);

}  // namespace helium::process
