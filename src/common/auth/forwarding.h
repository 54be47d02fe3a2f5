// Copies bytes between two channels, under a condition.

#pragma once

#include <functional>

#include "common/auth/channel.h"

namespace helium::auth {

// Works like forward_bytes(), but calls `may_send` between receiving bytes and sending them. `may_send` may block. If
// it returns false, the function returns without sending those bytes.
void forward_bytes_while(Channel& first, Channel& second, const std::function<bool()>& may_send);

}  // namespace helium::auth
