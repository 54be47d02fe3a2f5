// Decides which text of an error a tenant may read: in API responses, in operations, and through the proxy. Pure.
//
// An error is private unless its code is one of refusals.h. A tenant gets a fixed text for a private error, so a
// message of a lower layer cannot leak paths, addresses, log lines or the names of other projects.
#pragma once

#include "control/core/refusals.h"

namespace helium::control {

// Returns the code from refusals.h that corresponds to the error. Its number is the HTTP status.
ErrorCode public_code(const Error& error);
inline bool is_public(const Error& error) { return public_code(error) == error.code; }

// Returns the text for a tenant. It never includes the detail.
std::string public_text(const Error& error);

// Makes an error public. Use it for functions whose errors are about the caller's own input, such as a bad LSN or a
// name that is taken. Only errors with status 400, 404 or 409 change. If the message has a clause with a path, an
// address or a command, that clause and the rest move to the detail.
Error made_public(Error error);
template <typename T>
Result<T> made_public(Result<T> result) {
  if (!result) return fail(made_public(std::move(result).error()));
  return result;
}

}  // namespace helium::control
