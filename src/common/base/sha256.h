// Incremental SHA-256 and HMAC-SHA256.
//
// The code never allocates or throws, because the preload library uses it inside PostgreSQL. The classes are plain
// values and are not thread safe.
// Source: FIPS 180-4, RFC 2104.

#pragma once

#include <array>
#include <cstdint>

#include "common/base/bytes.h"

namespace helium {

class Sha256 {
 public:
  static constexpr size_t kSize = 32;
  using Digest = std::array<std::byte, kSize>;

  Sha256& add(ByteView bytes);
  Digest finish();  // Call at most once.

 private:
  void add_block(const std::byte* block);

  uint32_t state_[8] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
  uint64_t size_ = 0;
  std::byte rest_[64];
};

class HmacSha256 {
 public:
  explicit HmacSha256(ByteView key);
  HmacSha256& add(ByteView bytes) {
    inner_.add(bytes);
    return *this;
  }
  Sha256::Digest finish();  // Call at most once.

 private:
  Sha256 inner_;
  Sha256 outer_;
};

// Compares two secrets. The running time does not depend on the position at which they differ.
bool equal_secrets(ByteView x, ByteView y);

}  // namespace helium
