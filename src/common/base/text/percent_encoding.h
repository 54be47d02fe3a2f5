// Percent-encoding (RFC 3986, section 2.1). The functions are pure and do not depend on the locale.

#pragma once

#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

// Replaces every byte with %XX in upper case, except for ASCII letters, digits and the characters in `unescaped`. The
// default leaves exactly the unreserved characters of RFC 3986, which AWS Signature Version 4 requires too.
std::string percent_encode(std::string_view text, std::string_view unescaped = "-._~");

// Replaces every %XX with its byte. A '+' stays a '+'. Returns kInvalid if a '%' is not followed by two hex digits.
Result<std::string> percent_decode(std::string_view text);

}  // namespace helium
