// The short runs of helium_follower, for a source that has no running follower. docs/protocols/follower.md describes
// them.

#pragma once

#include <string>
#include <vector>

namespace helium::follower {

// `arguments` are "check" or "remove". For a sandbox, the egress policy and the file with the cluster's addresses
// follow. Reads a SourceOrder from stdin, prints JSON, and returns the exit status. The process must have one thread.
int run_command(const std::vector<std::string>& arguments);

}  // namespace helium::follower
