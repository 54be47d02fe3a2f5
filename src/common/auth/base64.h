// Base64 encoding and decoding (RFC 4648). The functions are pure. Decoding is strict and accepts only the one
// canonical encoding of each byte string.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/bytes.h"

namespace helium::auth {

enum class Base64 { kPadded, kUrl };  // kPadded uses "+/" and pads with "=". kUrl uses "-_" and no padding.

std::string to_base64(ByteView bytes, Base64 kind = Base64::kPadded);
std::optional<Bytes> from_base64(std::string_view text, Base64 kind = Base64::kPadded);

}  // namespace helium::auth
