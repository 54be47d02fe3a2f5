// Decides what a tenant may read of an error: in API responses, in operations, and through the proxy. Does no I/O.
//
// An error is private unless it has one of the public codes of error_codes.h. A tenant gets a fixed text for a private
// error, so the text of a lower layer cannot leak paths, addresses, log lines or the names of other projects.
#pragma once

#include "common/state/error_codes.h"

namespace helium::control {

// The statuses of the API's error responses (RFC 9110, RFC 4918 and RFC 6585).
enum class HttpStatus {
  kBadRequest = 400,
  kUnauthorized = 401,
  kForbidden = 403,
  kNotFound = 404,
  kConflict = 409,
  kPreconditionFailed = 412,
  kUnprocessableContent = 422,
  kLocked = 423,
  kTooManyRequests = 429,
  kInternalServerError = 500,
  kServiceUnavailable = 503,
  kInsufficientStorage = 507,
};

// Returns the status with which the API reports the error, whether it is public or private.
HttpStatus http_status(const Error& error);

// Returns true if a tenant may read the error's message and hint.
bool is_public(const Error& error);

// Returns the error's message if it is public, or else a fixed message that depends only on its code.
std::string public_message(const Error& error);

// Returns public_message() followed by the error's hint as one string, because the error object of Neon's API has only
// one text field. The result never includes Error::detail, or the hint of a private error. If the error is private and
// `request_id` is given, the result says that the cause can be found in the log under that id.
std::string public_text(const Error& error, std::string_view request_id = {});

// Gives the error a public code, which lets tenants read its message and hint. Use it where the message is known to be
// fit for tenants. As a precaution, a hint that appears to contain a path, an address or a command is moved to
// Error::detail, which tenants never see.
Error with_public_code(ErrorCode code, Error error);

// Makes an error public. Use it for functions whose errors are about the caller's own input, such as an invalid LSN or
// a name that is taken. Only errors with status 400, 404 or 409 change. As a precaution, an error stays private if its
// message appears to contain a path, an address or a command, and the hint is checked as in with_public_code().
Error make_public(Error error);
template <typename T>
Result<T> make_public(Result<T> result) {
  if (!result) return fail(make_public(std::move(result).error()));
  return result;
}

}  // namespace helium::control
