// Signs and verifies arbitrary messages with Ed25519. Do not use a key that also signs tokens. The functions are pure
// and thread safe, and token.cc defines them. Source: RFC 8032.

#pragma once

#include "common/auth/token.h"

namespace helium::auth {

// Returns the signature in base64.
std::string sign_message(const SecretKey& key, std::string_view message);
bool is_message_signed_by(const PublicKey& key, std::string_view message, std::string_view signature);

}  // namespace helium::auth
