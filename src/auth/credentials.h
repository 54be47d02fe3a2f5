// Credentials: what one process knows of authentication: its own token, and whose it takes. And the keyring's state, from which
// the control plane makes them.
//
// Both are stored as lines of "name value"; the last line is a checksum, and what follows it does not count. Pure.
// Errors: kCorrupt; kTooNew. Their texts quote nothing. docs/formats/token.md.

#pragma once

#include <map>
#include <set>
#include <vector>

#include "auth/token.h"

namespace helium::auth {

struct Trust {
  std::vector<PublicKey> keys;
  std::map<std::string, std::string> replicas;  // name → token_digest(): these count, whichever key has signed them, and no others
  std::set<std::string> safekeepers;            // "host:port" of their ports: where a compute may send a daemon
  friend bool operator==(const Trust&, const Trust&) = default;
};

std::string token_digest(std::string_view token);
std::optional<Claims> judge_token(const Trust& trust, std::string_view token);

struct Credentials {
  Trust trust;
  std::string token;
  std::string admin_verifier;  // a primary's: of the password for a cloud_admin that has none
  friend bool operator==(const Credentials&, const Credentials&) = default;
};
std::string encode_credentials(const Credentials& credentials);
Result<Credentials> decode_credentials(std::string_view text);

struct KeyringState {
  Trust trust;
  SecretKey signer;
  std::string admin_password;
  std::string admin_verifier;
};
std::string encode_keyring(const KeyringState& state);
Result<KeyringState> decode_keyring(std::string_view text);

}  // namespace helium::auth
