#include "common/process/ports.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <thread>

#include "common/base/output.h"
#include "common/base/threads/blocking_check.h"
#include "common/io/durable_file.h"

namespace helium::process {
namespace {

namespace fs = std::filesystem;

constexpr std::array<std::string_view, 8> kHeliumPrograms{"helium_control", "helium_node", "helium_proxy",
                                                          "storage_broker", "pageserver",  "safekeeper",
                                                          "compute_ctl",    "postgres"};
// How long to wait for a port that one of Helium's programs holds. The program may be about to exit.
constexpr auto kOwnProgramTimeout = std::chrono::seconds(3);
constexpr auto kConnectionTimeout = std::chrono::seconds(10);
constexpr auto kPortMessageDelay = std::chrono::seconds(1);

struct PortSocket {
  std::string inode;  // "0" if no process owns the socket any more.
  bool listens = false;
};

// Finds a socket with this local port, preferring a listening one.
std::optional<PortSocket> find_socket(uint16_t port) {
  std::optional<PortSocket> found;
  for (const char* table : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream file(table);
    std::string line;
    std::getline(file, line);  // Skip the heading.
    while (std::getline(file, line)) {
      std::istringstream fields(line);
      std::string slot, local, remote, state, queues, timer, retransmits, uid, timeout, inode;
      fields >> slot >> local >> remote >> state >> queues >> timer >> retransmits >> uid >> timeout >> inode;
      const size_t colon = local.rfind(':');
      if (colon == std::string::npos) continue;
      uint16_t local_port = 0;
      std::from_chars(local.data() + colon + 1, local.data() + local.size(), local_port, 16);
      if (local_port != port) continue;
      constexpr std::string_view kListen = "0A";
      if (state == kListen) return PortSocket{inode, true};
      if (!found || found->inode == "0") found = PortSocket{inode, false};
    }
  }
  return found;
}

bool has_socket(const fs::path& process, const std::string& link) {
  std::error_code error;
  for (fs::directory_iterator fd(process / "fd", error), end; !error && fd != end; fd.increment(error)) {
    std::error_code unreadable;
    if (fs::read_symlink(fd->path(), unreadable) == link) return true;
  }
  return false;
}

// Returns every process that has this socket open. The lowest pid comes first, usually a server before its children.
std::set<pid_t> processes_with_socket(const std::string& inode) {
  std::set<pid_t> pids;
  const std::string link = fmt::format("socket:[{}]", inode);
  std::error_code error;
  for (fs::directory_iterator process("/proc", error), end; !error && process != end; process.increment(error)) {
    const std::string name = process->path().filename();
    pid_t pid = 0;
    if (std::from_chars(name.data(), name.data() + name.size(), pid).ptr != name.data() + name.size()) continue;
    if (has_socket(process->path(), link)) pids.insert(pid);
  }
  return pids;
}

// Returns how long to wait for the holder of a port. Another program's server is not expected to release it.
std::chrono::seconds port_wait_timeout(const std::optional<PortUser>& user) {
  if (user && !user->listens) return kConnectionTimeout;
  const bool is_foreign = user && user->pid != 0 && user->dir.empty();
  return is_foreign ? std::chrono::seconds(0) : kOwnProgramTimeout;
}

// Checks for a listener with bind(), which is much faster than reading the kernel's socket table. The probe never
// listens, so it cannot block a server that starts at the same time.
bool may_have_listener(uint16_t port) {
  const Fd probe(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int one = 1;
  ::setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
  const sockaddr_in any{.sin_family = AF_INET, .sin_port = htons(port)};
  return ::bind(probe.get(), reinterpret_cast<const sockaddr*>(&any), sizeof(any)) != 0;
}

std::string link_target(pid_t pid, const char* link) {
  std::error_code error;
  return fs::read_symlink(fmt::format("/proc/{}/{}", pid, link), error).string();
}

}  // namespace

bool is_port_free(const HostPort& address) { return tcp_listen(address).has_value(); }

std::optional<PortUser> find_port_user(uint16_t port) {
  const std::optional<PortSocket> socket = find_socket(port);
  if (!socket) return std::nullopt;
  PortUser user;
  user.listens = socket->listens;
  if (socket->inode == "0") return user;
  const std::set<pid_t> pids = processes_with_socket(socket->inode);
  if (pids.empty()) return user;
  user.pid = *pids.begin();
  const Result<std::string> command = read_text_file(fmt::format("/proc/{}/comm", user.pid));
  user.command = command ? command->substr(0, command->find('\n')) : "?";
  if (std::ranges::find(kHeliumPrograms, user.command) != kHeliumPrograms.end())
    user.dir = link_target(user.pid, "cwd");
  return user;
}

std::string describe(const std::optional<PortUser>& user) {
  if (!user) return "another program";
  if (user->pid == 0) return user->listens ? "a program of another user" : "an outgoing connection";
  std::string text = fmt::format("'{}' (pid {})", user->command, user->pid);
  if (!user->dir.empty()) text += fmt::format(" in '{}'", user->dir);
  return user->listens ? text : "an outgoing connection of " + text;
}

Status wait_for_port(const HostPort& address, std::string_view purpose, std::string_view hint) {
  check_may_block("waited for a port");
  const auto begin = std::chrono::steady_clock::now();
  bool has_printed = false;
  while (!is_port_free(address)) {
    const auto waited = std::chrono::steady_clock::now() - begin;
    const std::optional<PortUser> user = find_port_user(address.port);
    if (!user && address.port < IPPORT_RESERVED && ::geteuid() != 0) {
      return fail(ErrorCode::kInvalid, fmt::format("only root may open port {} for {}", address.port, purpose),
                  "Choose a port above 1023, or lower the kernel's setting net.ipv4.ip_unprivileged_port_start.");
    }
    const std::string user_description = describe(user);
    if (waited >= port_wait_timeout(user)) {
      return fail(ErrorCode::kExists,
                  fmt::format("port {} for {} is taken by {}", address.port, purpose, user_description),
                  std::string(hint));
    }
    if (!has_printed && waited >= kPortMessageDelay) {
      print_progress("Waiting for port {} for {}, which is in use by {} ...", address.port, purpose, user_description);
      has_printed = true;
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return {};
}

std::optional<pid_t> find_daemon(const std::string& program, const DaemonFiles& files, uint16_t port) {
  if (const std::optional<pid_t> pid = running_pid(files.pid_file)) return pid;
  if (!may_have_listener(port)) return std::nullopt;
  const std::optional<PortUser> user = find_port_user(port);
  if (!user || !user->listens || user->pid == 0) return std::nullopt;
  return adopt_if_daemon(program, files, user->pid);
}

std::optional<pid_t> adopt_if_daemon(const std::string& program, const DaemonFiles& files, pid_t pid) {
  std::error_code error;
  const bool runs_in_daemon_dir = fs::equivalent(link_target(pid, "cwd"), files.dir, error);
  std::string executable = fs::path(link_target(pid, "exe")).filename().string();
  executable = executable.substr(0, executable.find(' '));  // A rebuilt executable appears as "pageserver (deleted)".
  if (error || !runs_in_daemon_dir || executable != program) return std::nullopt;
  if (!adopt_daemon(pid, files)) return std::nullopt;
  return running_pid(files.pid_file);
}

}  // namespace helium::process
