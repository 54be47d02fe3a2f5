// Reads the end of a log file for use in error messages. Returns "" if the file cannot be read. Thread-safe.

#pragma once

#include <cstddef>
#include <filesystem>
#include <string>

namespace helium::agent {

// Returns at most `lines` lines from the last 16 kB of the file.
std::string last_lines(const std::filesystem::path& path, size_t lines);

}  // namespace helium::agent
