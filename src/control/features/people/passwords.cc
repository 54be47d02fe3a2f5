#include "control/features/people/passwords.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <algorithm>

#include "common/auth/random.h"
#include "common/state/error_codes.h"

namespace helium::people {
namespace {

// One of the settings that OWASP's Password Storage Cheat Sheet recommends.
constexpr uint64_t kScryptLogN = 15, kScryptR = 8, kScryptP = 3;

std::string hash_prefix() { return fmt::format("scrypt${}${}${}$", kScryptLogN, kScryptR, kScryptP); }

Result<std::string> hash_with_salt(const std::string& password, const Bytes& salt) {
  static Mutex mutex;
  Bytes key(32);
  const MutexLock lock(mutex);
  if (EVP_PBE_scrypt(password.data(), password.size(), reinterpret_cast<const uint8_t*>(salt.data()), salt.size(),
                     uint64_t{1} << kScryptLogN, kScryptR, kScryptP, 64 << 20, reinterpret_cast<uint8_t*>(key.data()),
                     key.size()) != 1)
    return fail(kTemporarilyUnavailable, "the server has no memory to check a password", "Try again later.");
  return hash_prefix() + auth::to_base64(salt) + "$" + auth::to_base64(key);
}

}  // namespace

Result<std::string> hash_password(const std::string& password) {
  // The continuation bytes of UTF-8 do not count.
  const auto characters = std::ranges::count_if(password, [](unsigned char byte) { return byte >> 6 != 0b10; });
  if (characters < 10 || characters > 1024)
    return fail(kInvalidRequest, "the password must have 10 to 1024 characters");
  return hash_with_salt(password, auth::random_bytes(16));
}

Result<bool> matches_password(const std::string& hash, const std::string& password) {
  const std::string rest = hash.starts_with(hash_prefix()) ? hash.substr(hash_prefix().size()) : "";
  const Bytes salt = auth::from_base64(rest.substr(0, rest.find('$'))).value_or(Bytes());
  HELIUM_ASSIGN(const std::string computed, hash_with_salt(password, salt.empty() ? Bytes(16) : salt));
  return computed.size() == hash.size() && CRYPTO_memcmp(computed.data(), hash.data(), hash.size()) == 0;
}

}  // namespace helium::people
