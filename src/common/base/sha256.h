// SHA-256, HMAC-SHA256 and PBKDF2, computed by OpenSSL. The functions are thread safe, and a Sha256 object is not.
//
// The library that is preloaded into PostgreSQL may depend only on libc. It links its own definition of hmac_sha256()
// (compute/vfs/preload/portable_sha256.cc), so this header must not include OpenSSL's.
// Source: FIPS 180-4, RFC 2104, RFC 8018.

#pragma once

#include <array>
#include <cstdint>
#include <initializer_list>

#include "common/base/bytes.h"

namespace helium {

// Computes a digest incrementally.
class Sha256 {
 public:
  static constexpr size_t kSize = 32;
  using Digest = std::array<std::byte, kSize>;

  Sha256();
  Sha256& add(ByteView bytes);
  Digest finish();  // Call at most once.

 private:
  alignas(8) std::byte context_[112];  // Holds OpenSSL's SHA256_CTX.
};

// Returns the HMAC of the concatenation of `parts`.
Sha256::Digest hmac_sha256(ByteView key, std::initializer_list<ByteView> parts);

// Derives a 32-byte key with PBKDF2-HMAC-SHA256. `iterations` must be at least 1.
Sha256::Digest pbkdf2_sha256(ByteView password, ByteView salt, uint32_t iterations);

// Compares two secrets. The running time does not depend on the position at which they differ.
inline bool equal_secrets(ByteView x, ByteView y) {
  if (x.size() != y.size()) return false;
  std::byte difference{0};
  for (size_t i = 0; i < x.size(); ++i) difference |= x[i] ^ y[i];
  return difference == std::byte{0};
}

}  // namespace helium
