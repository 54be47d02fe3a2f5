#include "compute/agent/postgres/postmaster_watch.h"

#include <fcntl.h>
#include <fmt/format.h>
#include "common/io/durable_file.h"
#include "common/io/net.h"
#include "common/io/unix_socket.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "compute/agent/postgres/postgres_process.h"

namespace helium::agent {

std::chrono::milliseconds PostmasterWatch::check() {
  const auto now = process::HangWatch::Clock::now();
  if (has_stopped_child()) return hang_.on_no_progress(now, process::ProcessState::kStopped);
  if (!accepts_logins()) return hang_.on_no_progress(now, process::read_process_state(pid_));
  hang_.on_progress(now);
  return {};
}

bool PostmasterWatch::accepts_logins() {
  // A probe costs a fork(), so a postmaster that is waiting for connections gets none.
  const std::string waits_in = read_text_file(fmt::format("/proc/{}/wchan", pid_)).value_or("");
  std::array<std::byte, 1> response;
  if (waits_in.contains("poll") || waits_in.contains("select") ||
      (probe_ && recv_nonblocking(probe_, response) != size_t{0})) {
    probe_.reset();
    return true;
  }
  if (probe_) return false;
  const Result<Fd> dir = open_file(wire::kSocketDir, O_PATH | O_DIRECTORY);
  Result<Fd> socket = dir ? connect_in(*dir, wire::postgres_socket(port_)) : fail(dir.error());
  if (!socket) return false;
  // This is an SSLRequest. PostgreSQL responds before it reads a catalog or counts the connection.
  probe_ = std::move(*socket);
  (void)send_nonblocking(probe_, {as_bytes(std::string_view("\0\0\0\x08\x04\xd2\x16\x2f", 8))});
  return false;
}

// Such a process may hold a lock that all commits need.
bool PostmasterWatch::has_stopped_child() {
  constexpr uint64_t kChecksPerScan = 5;
  const auto is_stopped = [](pid_t pid) { return process::read_process_state(pid) == process::ProcessState::kStopped; };
  if (stopped_child_ != 0 && !is_stopped(stopped_child_)) stopped_child_ = 0;
  if (stopped_child_ == 0 && ++checks_ % kChecksPerScan == 0) {
    const std::vector<pid_t> children = children_of(pid_);
    if (const auto found = std::ranges::find_if(children, is_stopped); found != children.end()) stopped_child_ = *found;
  }
  return stopped_child_ != 0;
}

}  // namespace helium::agent
