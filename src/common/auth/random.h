// Cryptographically secure random values from the kernel. The functions are thread safe.

#pragma once

#include <sys/random.h>

#include <string>

#include "common/auth/base64.h"
#include "common/base/check.h"

namespace helium::auth {

// Returns `count` random bytes. `count` must be at most 256.
inline Bytes random_bytes(size_t count) {
  Bytes bytes(count);
  CHECK(::getrandom(bytes.data(), count, 0) == static_cast<ssize_t>(count));
  return bytes;
}

// Returns a password of 24 letters and digits, which needs no quoting in a URI, a shell or a password file.
inline std::string random_password() {
  while (true) {
    std::string text = to_base64(random_bytes(18));
    if (text.find_first_of("+/") == std::string::npos) return text;
  }
}

}  // namespace helium::auth
