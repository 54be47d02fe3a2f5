// Tokens: claims, signed with Ed25519. "helium1_" and, in base64url, 113 bytes (integers little-endian):
//
//   offset  size  field
//        0     8  key id: the public key's first bytes
//        8     1  role
//        9     8  number
//       17    16  tenant
//       33    16  timeline
//       49    64  signature of "helium1_" and the 49 bytes before it
//
// There is one algorithm, and no clock. Pure, safe from any thread. docs/formats/token.md. Source: RFC 8032.

#pragma once

#include <array>
#include <span>
#include <string>

#include "auth/claims.h"

namespace helium::auth {

struct PublicKey {
  std::array<uint8_t, 32> bytes{};
  std::string id() const { return hex(std::span(bytes).first(8)); }
  friend bool operator==(const PublicKey&, const PublicKey&) = default;
};

struct SecretKey {
  std::array<uint8_t, 32> bytes{};  // any random ones
  PublicKey public_key() const;
};

std::string sign_token(const SecretKey& key, const Claims& claims);

// Of untrusted text; nullopt unless one of `keys` has signed it.
std::optional<Claims> verify_token(std::string_view token, std::span<const PublicKey> keys);
// What it says, whoever has written it.
std::optional<Claims> unverified_claims(std::string_view token);

}  // namespace helium::auth
