// The target of an HTTP request (RFC 3986): "/a/b%2Fc?x=1". Pure.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace helium::net {

struct Target {
  std::vector<std::string> path;  // decoded segments: "a", "b/c"
  std::map<std::string, std::string> query;
};

// kInvalid: no leading slash, a bad escape, NUL, a segment "." or "..". Values of a repeated parameter are joined by commas.
Result<Target> parse_target(std::string_view text);
// Everything but letters, digits and "-_.~" as %XX.
std::string percent_encode(std::string_view text);

}  // namespace helium::net
