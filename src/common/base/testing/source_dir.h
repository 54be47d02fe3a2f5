// source_path("tests/compat/x") returns the full path of a file in the source tree. It is only for tests, fuzzers and
// benchmarks, which link the source_dir library. The directory is compiled into a single source file, so that ccache
// can share all other object files between clones.

#pragma once

#include <string>
#include <string_view>

namespace helium {

std::string source_path(std::string_view relative);
// Returns the full path of a build output, such as "bin/safekeeper".
std::string build_path(std::string_view relative);

}  // namespace helium
