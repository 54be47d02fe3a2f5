// Parses the target of an HTTP request (RFC 3986), such as "/a/b%2Fc?x=1". The function is pure.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"

namespace helium::http {

struct Target {
  std::vector<std::string> path;  // The decoded path segments, such as "a" and "b/c".
  std::map<std::string, std::string> query;
};

// Parses a target. The values of a repeated query parameter are joined with commas. Returns kInvalid for a missing
// leading slash, a malformed escape, a NUL byte, or a "." or ".." segment.
Result<Target> parse_target(std::string_view text);

}  // namespace helium::http
