// Reads a file's first block in each of the ways that libc offers, for the program that preload_test.cc runs. The
// result is the byte count and the first byte ("8192 97"), the outcome in another program or process, or -errno.

#pragma once

#include <string>

namespace helium::vfs::testing {

// `fd` must be open on `path`. Returns "what?" for an unknown `way`.
std::string read_by(const std::string& way, int fd, const std::string& path);

}  // namespace helium::vfs::testing
