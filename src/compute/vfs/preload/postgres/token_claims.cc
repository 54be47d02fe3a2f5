#include "compute/vfs/preload/postgres/token_claims.h"

#include <stdio.h>
#include <string.h>

#include "common/wire/token_access.h"
#include "compute/vfs/preload/portable_sha256.h"
#include "compute/vfs/preload/postgres/symbols.h"
#include "compute/vfs/preload/real.h"

namespace helium::vfs {
namespace {

const char* (*g_read_setting)(const char* name, bool missing_ok, bool restrict_privileged) = nullptr;

// PostgreSQL's current directory is its data directory, which lies in the endpoint's directory.
bool read_claims_key(std::byte (&key)[wire::kClaimsKeyBytes]) {
  char path[64];
  snprintf(path, sizeof path, "../%s", wire::kClaimsKeyFile);
  const int fd = REAL(open)(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return false;
  const bool is_complete = REAL(read)(fd, key, sizeof key) == sizeof key;
  REAL(close)(fd);
  return is_complete;
}

bool are_claims_signed() {
  constexpr size_t kHalf = wire::kClaimsKeyBytes / 2;
  const char* const claims = g_read_setting("request.jwt.claims", true, false);
  const char* const given = g_read_setting("request.jwt.signature", true, false);
  std::byte key[wire::kClaimsKeyBytes];
  if (claims == nullptr || given == nullptr || strlen(given) != 2 * sizeof(Sha256::Digest) || !read_claims_key(key))
    return false;
  const ByteView text(reinterpret_cast<const std::byte*>(claims), strlen(claims));
  const Sha256::Digest inner = PortableSha256().add(ByteView(key, kHalf)).add(text).finish();
  const Sha256::Digest expected = PortableSha256().add(ByteView(key + kHalf, kHalf)).add(inner).finish();
  // All digits are compared, so that the time of the comparison reveals nothing about the right signature.
  int difference = 0;
  for (size_t i = 0; i < expected.size(); ++i) {
    constexpr const char* kDigits = "0123456789abcdef";
    const auto byte = static_cast<unsigned>(expected[i]);
    difference |= (given[2 * i] ^ kDigits[byte >> 4]) | (given[2 * i + 1] ^ kDigits[byte & 15]);
  }
  return difference == 0;
}

const char* show_signature() { return are_claims_signed() ? "on" : "off"; }

}  // namespace

void define_token_setting() {
  constexpr int kInternalContext = 0;  // PGC_INTERNAL: not even a superuser can change the setting.
  constexpr int kNotInShowAll = 4;     // GUC_NO_SHOW_ALL
  void (*define)(const char* name, const char* description, const char* details, bool* value, bool initial, int context,
                 int flags, void* check_hook, void* assign_hook, const char* (*show_hook)());
  if (!find_symbol(define, "DefineCustomBoolVariable") || !find_symbol(g_read_setting, "GetConfigOption")) return;
  static bool unused_value = false;  // PostgreSQL calls the show hook instead of reading the value.
  define("helium.jwt_is_verified", "Shows whether the proxy has signed request.jwt.claims.", nullptr, &unused_value,
         false, kInternalContext, kNotInShowAll, nullptr, nullptr, show_signature);
}

}  // namespace helium::vfs
