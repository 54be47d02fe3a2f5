// Base64 (RFC 4648). Pure. Decoding is strict: given bytes have exactly one text.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"

namespace helium::auth {

enum class Base64 { kPadded, kUrl };  // "+/" with "="; "-_" without

std::string to_base64(ByteView bytes, Base64 kind = Base64::kPadded);
std::optional<Bytes> from_base64(std::string_view text, Base64 kind = Base64::kPadded);

}  // namespace helium::auth
