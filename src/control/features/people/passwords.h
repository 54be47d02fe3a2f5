// Hashes and checks the passwords of users with scrypt (RFC 7914). A hash is "scrypt$LOG2_N$R$P$SALT$KEY", with the
// last two parts in base64. Each call takes 32 MB and about 0.2 s, so they run one at a time. Thread safe.
#pragma once

#include <string>

#include "common/base/result.h"

namespace helium::people {

// Errors: kInvalidRequest unless the password has 10 to 1,024 bytes, and kTemporarilyUnavailable.
Result<std::string> hash_password(const std::string& password);
// An empty or malformed `hash` matches no password, but takes as long to check, so the time does not show whether a
// user exists. Errors: kTemporarilyUnavailable if there is no memory.
Result<bool> matches_password(const std::string& hash, const std::string& password);

}  // namespace helium::people
