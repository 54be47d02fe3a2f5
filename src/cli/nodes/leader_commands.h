// Decides where a command runs in a cluster with several control nodes, and sends it to the leader if necessary.

#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace CLI {
class App;
}

namespace helium::cli {

// Returns nullopt if the command that `app` has parsed from `arguments` should run on this machine. Otherwise runs it
// on the leader's machine, prints its output, and returns its exit status. `is_forwarded` is true if another node has
// sent the command. It blocks for some seconds if the command needs a leader and there is none.
Result<std::optional<int>> run_on_leader_if_needed(const CLI::App& app, const std::vector<std::string>& arguments,
                                                   bool is_forwarded);

}  // namespace helium::cli
