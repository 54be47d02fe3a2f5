// CHECK asserts an invariant and is enabled in every build. On failure it prints the file, line and condition, then
// aborts. Do not use it for input from disk, the network or users, which must be validated first.

#pragma once

namespace helium {
[[noreturn]] void check_failed(const char* file, int line, const char* condition);
}

#define CHECK(condition) \
  (static_cast<bool>(condition) ? void(0) : ::helium::check_failed(__FILE__, __LINE__, #condition))
