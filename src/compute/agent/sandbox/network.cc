#include "compute/agent/sandbox/network.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <sys/mount.h>

#include <cstring>
#include <thread>

#include "common/process/process.h"
#include "common/sandbox/addresses.h"
#include "common/sandbox/bubblewrap.h"
#include "common/io/process_tree.h"

namespace helium::agent {
namespace {

void add_machine_address(const sockaddr* address, std::set<wire::IpAddress>& addresses) {
  wire::IpAddress bytes{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  if (address != nullptr && address->sa_family == AF_INET)
    std::memcpy(&bytes[12], &reinterpret_cast<const sockaddr_in*>(address)->sin_addr, 4);
  else if (address != nullptr && address->sa_family == AF_INET6)
    std::memcpy(bytes.data(), &reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr, 16);
  else
    return;
  addresses.insert(bytes);
}

// Returns the pid of the sandbox's first process, which bubblewrap reports as {"child-pid": N, ...}.
Result<pid_t> read_first_pid(const Fd& pipe) {
  std::string text;
  for (char c; ::read(pipe.get(), &c, 1) == 1 && c != '}';) text += c;
  pid_t pid = 0;
  if (std::sscanf(text.c_str(), R"( { "child-pid": %d)", &pid) == 1) return pid;
  return fail(ErrorCode::kIo, "bubblewrap could not create the sandbox");
}

}  // namespace

Result<PipeEnds> open_pipe_ends() {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno("create a pipe", errno);
  return PipeEnds{Fd(ends[0]), Fd(ends[1])};
}

Status SandboxNetwork::update_rules() {
  HELIUM_ASSIGN(const sandbox::ClusterAddresses cluster, sandbox::read_cluster_addresses(addresses_file_));
  ifaddrs* interfaces = nullptr;
  if (::getifaddrs(&interfaces) != 0) return fail_errno("list the addresses of this machine", errno);
  for (const ifaddrs* each = interfaces; each != nullptr; each = each->ifa_next)
    add_machine_address(each->ifa_addr, machines_);
  ::freeifaddrs(interfaces);
  for (const std::string& host : cluster.hosts) {
    addrinfo* found = nullptr;
    if (::getaddrinfo(host.c_str(), nullptr, nullptr, &found) != 0) continue;
    for (const addrinfo* each = found; each != nullptr; each = each->ai_next)
      add_machine_address(each->ai_addr, machines_);
    ::freeaddrinfo(found);
  }
  std::string rules = sandbox::egress_rules(egress_, machines_, cluster.proxy_port);
  if (rules == rules_) return {};
  HELIUM_ASSIGN(const std::string nft, sandbox::find_tool("nft", "nftables"));
  HELIUM_TRY(sandbox::run_tool("util-linux", {"nsenter", "--net=" + (dir_ / "net").string(), nft, "-f", "-"}, rules));
  rules_ = std::move(rules);
  return {};
}

Status SandboxNetwork::connect(pid_t process) {
  const std::string name = dir_ / "net", pid_file = dir_ / "pasta.pid";
  HELIUM_TRY(open_file(name, O_CREAT | O_RDONLY));
  if (::mount(fmt::format("/proc/{}/ns/net", process).c_str(), name.c_str(), nullptr, MS_BIND, nullptr) != 0)
    return fail_errno("open the network namespace of the sandbox", errno);
  HELIUM_TRY(update_rules());
  HELIUM_ASSIGN(const std::string pasta, sandbox::find_tool("pasta", "passt"));
  // By default, pasta would forward the machine's own ports in both directions. It would also give the sandbox the
  // machine's address, at which the proxy could then not be reached.
  // clang-format off
  const std::vector<std::string> arguments{
      pasta, "--foreground", "--quiet", "--runas", "0", "--pid", pid_file,
      "--netns", name, "--netns-only", "--no-netns-quit", "--config-net",
      "--no-map-gw", "-t", "none", "-u", "none", "-T", "none", "-U", "none",
      "--no-dhcp", "--no-dhcpv6", "--no-ra", "--dns-forward", sandbox::kDnsAddress,
      "-a", "192.0.0.2", "-n", "29", "-g", "192.0.0.1", "-a", "fd68:656c::2", "-g", "fd68:656c::1"};
  // clang-format on
  HELIUM_ASSIGN(const Fd output, open_file(dir_ / "pasta.log", O_CREAT | O_WRONLY, 0600));
  HELIUM_ASSIGN(const pid_t pid, process::spawn({.argv = arguments,
                                                 .stdin_fd = process::kDevNull,
                                                 .stdout_fd = output.get(),
                                                 .stderr_fd = output.get(),
                                                 .close_other_fds = true,
                                                 .die_with_parent = true,
                                                 .default_sigpipe = true}));
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (read_text_file(pid_file).value_or("").empty()) {
    if (process::has_exited(pid) || std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kIo,
                  "pasta could not connect the sandbox: " + read_text_file(dir_ / "pasta.log").value_or(""),
                  "The machine needs /dev/net/tun and a default route. Otherwise set the project's egress to 'none'.");
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return {};
}

Result<pid_t> SandboxNetwork::spawn(sandbox::Sandbox& sandbox, process::SpawnOptions command) {
  HELIUM_ASSIGN(PipeEnds info, open_pipe_ends());
  HELIUM_ASSIGN(const PipeEnds start, open_pipe_ends());  // The agent starts when this pipe is closed.
  if (!egress_.is_none()) {
    sandbox.add_file("/etc/resolv.conf", fmt::format("nameserver {}\n", sandbox::kDnsAddress));
    sandbox.add_options(
        {"--info-fd", std::to_string(info.write_end.get()), "--block-fd", std::to_string(start.read_end.get())});
    command.inherited_fds.insert(command.inherited_fds.end(), {info.write_end.get(), start.read_end.get()});
  }
  HELIUM_TRY(sandbox.wrap(command));
  HELIUM_ASSIGN(const pid_t pid, process::spawn(command));
  if (egress_.is_none()) return pid;
  info.write_end.reset();
  const Result<pid_t> first = read_first_pid(info.read_end);
  const Status connected = first ? connect(*first) : fail(first.error());
  if (connected) return pid;
  kill_descendants(pid, std::chrono::seconds(10));
  return fail(connected.error());
}

}  // namespace helium::agent
