// SqlStatement is an SQL command with the values of its parameters. It is a plain value.

#pragma once

#include <optional>
#include <string>
#include <vector>

namespace helium::proxy {

struct SqlStatement {
  std::string text;                                    // one SQL command, without zero bytes
  std::vector<std::optional<std::string>> parameters;  // in text format, or NULL; at most 65,535
};

}  // namespace helium::proxy
