// Validates user input: names of endpoints and branches, and settings. Does no I/O.

#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/result.h"

namespace helium::state {

inline constexpr size_t kNameLengthMax = 63;

// Checks a name that may become a directory name, as an endpoint's does and a branch's often does. It may contain
// letters, digits, '_', '-' and '.', and must begin with a letter, a digit or '_'. The kInvalid error names the
// offending character. `what` is the kind of object for the message, such as "endpoint".
Status check_name(std::string_view what, std::string_view name);

// Checks a name that never becomes a file name. Any text without control characters is allowed. Fails with kInvalid.
Status check_label(std::string_view what, std::string_view name, size_t bytes_max = 256);

// Parses "work_mem=64MB" into {"work_mem", "64MB"}, trimming blanks around both parts. Returns kInvalid if there is no
// '=', or if the name is not valid in PostgreSQL ("shared buffers").
Result<std::pair<std::string, std::string>> parse_setting(std::string_view text);

// Joins names as "a, b and c". Returns "none yet" for an empty list.
std::string join_names(const std::vector<std::string>& names);

}  // namespace helium::state
