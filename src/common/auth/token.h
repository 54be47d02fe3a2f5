// A token is a set of claims signed with Ed25519. It consists of "helium1_" followed by these 113 bytes in base64url
// (integers are little-endian):
//
//   offset  size  field
//        0     8  key id: the first bytes of the public key
//        8     1  role
//        9     8  number
//       17    16  tenant
//       33    16  timeline
//       49    64  signature of "helium1_" and the 49 bytes before it
//
// In a cluster with nodes, the prefix is "helium2_", and the node's id (8 bytes) comes before the signature.
//
// Only one algorithm is supported, and tokens have no expiry time. The functions are pure and thread safe. See
// docs/formats/token.md. Source: RFC 8032.

#pragma once

#include <array>
#include <span>
#include <string>

#include "common/auth/claims.h"

namespace helium::auth {

struct PublicKey {
  std::array<uint8_t, 32> bytes{};
  std::string id() const { return hex(std::span(bytes).first(8)); }
  friend bool operator==(const PublicKey&, const PublicKey&) = default;
};

struct SecretKey {
  std::array<uint8_t, 32> bytes{};  // Any 32 random bytes form a valid key.
  PublicKey public_key() const;
  friend bool operator==(const SecretKey&, const SecretKey&) = default;
};

std::string sign_token(const SecretKey& key, const Claims& claims);

// Returns the claims of an untrusted token, or nullopt unless one of `keys` signed it.
std::optional<Claims> verify_token(std::string_view token, std::span<const PublicKey> keys);
// Returns the claims of a token without checking its signature, or nullopt if the token is malformed.
std::optional<Claims> unverified_claims(std::string_view token);

}  // namespace helium::auth
