// Helpers for the secrets and documents of this library. Errors: those of documents.h.
#pragma once

#include "common/auth/random.h"
#include "common/base/sha256.h"
#include "control/store/documents.h"

namespace helium::people {

inline constexpr state::UnixMillis kMinuteMs = 60'000, kHourMs = 60 * kMinuteMs, kDayMs = 24 * kHourMs;

// Returns 256 random bits as 43 characters that need no quoting in a URL or a cookie.
inline std::string random_secret() { return auth::to_base64(auth::random_bytes(32), auth::Base64::kUrl); }
// Returns the SHA-256 of `secret` in the same alphabet. This is the form in which secrets are stored.
inline std::string digest_of(std::string_view secret) {
  return auth::to_base64(Sha256().add(as_bytes(secret)).finish(), auth::Base64::kUrl);
}

// Returns all documents of a kind, sorted by id.
template <typename T>
Result<std::vector<T>> load_all(const state::Cluster& cluster, const std::string& kind) {
  HELIUM_ASSIGN(std::vector<T> all, control::select_documents<T>(cluster, {.kind = kind}));
  std::ranges::sort(all, {}, &T::id);
  return all;
}

// Returns a field of a JSON value from the identity provider, or an empty string unless it is a string.
inline std::string string_in(const nlohmann::json& object, const char* field) {
  return object.contains(field) && object[field].is_string() ? object[field].get<std::string>() : "";
}

}  // namespace helium::people
