// Checks that neither arbitrary text nor a modified valid token is accepted as a token. Also decodes arbitrary lines
// with a correct checksum as credentials and as a keyring, and checks that the result survives a round trip.

#include <fmt/format.h>

#include "common/auth/credentials.h"
#include "common/base/check.h"
#include "common/base/crc32c.h"

using namespace helium;
using namespace helium::auth;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const SecretKey key{{1}};
  static const Trust trust{.keys = {key.public_key()}};
  static const std::string good = sign_token(key, {.role = Role::kControl});
  const std::string text(reinterpret_cast<const char*>(data), size);
  CHECK(check_token(trust, text).has_value() == (text == good));

  std::string changed = good;
  for (size_t i = 0; i + 1 < size; i += 2) changed[data[i] % changed.size()] = text[i + 1];
  CHECK(check_token(trust, changed).has_value() == (changed == good));

  std::string file = fmt::format("helium-credentials 1\nhelium-keyring 1\ntoken {}\n{}\n", good, text);
  file += fmt::format("crc32c {:08x}\n", crc32c(as_bytes(file)));
  for (const std::string& each : {text, file}) {
    if (const auto read = decode_credentials(each))
      CHECK(decode_credentials(encode_credentials(*read)).value() == *read);
    if (const auto read = decode_keyring(each))
      CHECK(decode_keyring(encode_keyring(*read)).value().trust == read->trust);
  }
  return 0;
}
