// SandboxNetwork connects a sandbox to the destinations of its egress policy. pasta(1) carries the packets, and
// nftables filters them inside the sandbox's namespace, where the tenant has no right to change the rules.
//
// pasta ends with the thread that has called spawn(). Errors are kIo, or kInvalid if a tool is missing. The class is
// not thread safe.

#pragma once

#include <sys/types.h>

#include <filesystem>
#include <string>

#include "common/sandbox/egress.h"
#include "common/sandbox/bubblewrap.h"

namespace helium::agent {

struct PipeEnds {
  Fd read_end, write_end;
};
Result<PipeEnds> open_pipe_ends();

class SandboxNetwork {
 public:
  // `private_dir` is an absolute path that only the supervisor can see.
  SandboxNetwork(sandbox::Egress egress, std::filesystem::path addresses_file, std::filesystem::path private_dir)
      : egress_(std::move(egress)), addresses_file_(std::move(addresses_file)), dir_(std::move(private_dir)) {}

  // Starts the command in the sandbox, once that is connected. Returns the pid as Sandbox::wrap() describes it.
  Result<pid_t> spawn(sandbox::Sandbox& sandbox, process::SpawnOptions command);
  // Adapts the rules to the current addresses of the cluster's machines. It may wait for DNS.
  Status update_rules();

 private:
  Status connect(pid_t process);

  const sandbox::Egress egress_;
  const std::filesystem::path addresses_file_, dir_;
  std::set<wire::IpAddress> machines_;  // It only grows, so a failed DNS query opens nothing.
  std::string rules_;
};

}  // namespace helium::agent
