// Runs the part of an import, an upgrade or a copy that executes a tenant's code, in a cluster that isolates tenants.
// The process starts its own program again inside a sandbox, so no credentials are in that program's memory.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/sandbox/bubblewrap.h"

namespace helium::transfer {

inline constexpr const char* kSandboxWorkDir = "/work";

// Runs helium_transfer with `command` as its argument and `input` on its stdin, and returns its exit status. Its stdout
// is printed only then. The caller must be root and have no other children.
//
// `work_dir` is optional. The step may write to it at kSandboxWorkDir. The pageserver later reads its subdirectory
// `result` as root, so a step that leaves anything but directories and regular files there fails with kInvalid.
Result<int> run_sandboxed_step(sandbox::Sandbox& sandbox, const std::string& command, const std::string& input,
                               const std::filesystem::path& work_dir, const std::string& result);

}  // namespace helium::transfer
