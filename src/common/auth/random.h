// Cryptographically secure random values from the kernel. The functions are thread safe.

#pragma once

#include <sys/random.h>

#include <cerrno>

#include <string>

#include "common/auth/base64.h"
#include "common/base/check.h"

namespace helium::auth {

// Returns `count` random bytes.
inline Bytes random_bytes(size_t count) {
  Bytes bytes(count);
  for (size_t filled = 0; filled < count;) {  // A signal can interrupt a request for more than 256 bytes.
    const ssize_t added = ::getrandom(bytes.data() + filled, count - filled, 0);
    CHECK(added > 0 || errno == EINTR);
    if (added > 0) filled += static_cast<size_t>(added);
  }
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
