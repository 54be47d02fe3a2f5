// Error codes that only the control plane uses. They appear in no storage protocol, and each number is an HTTP status
// of the API. The message of an error with one of these codes is shown to tenants (see public_error.h).
#pragma once

#include "common/base/result.h"

namespace helium::control {

inline constexpr ErrorCode kBadRequest{400};
inline constexpr ErrorCode kNoKey{401};
inline constexpr ErrorCode kForbidden{403};   // This API key is not permitted to do this.
inline constexpr ErrorCode kNoSuchObject{404};
inline constexpr ErrorCode kConflict{409};
inline constexpr ErrorCode kNotKept{412};     // The password is not stored.
inline constexpr ErrorCode kNotAllowed{422};  // A rule or a quota forbids the request.
inline constexpr ErrorCode kLocked{423};      // Another operation locks the object. The request can be retried.
inline constexpr ErrorCode kServerError{500};
inline constexpr ErrorCode kTryAgain{503};
inline constexpr ErrorCode kUncleanStop{507};  // The endpoint has stopped, but has lost its unlogged tables.

// Returns true if the error is retryable.
inline bool is_passing(const Error& error) {
  using enum ErrorCode;
  return error.code == kTimeout || error.code == kUnavailable || error.code == kClosed || error.code == kNoSpace ||
         error.code == kLocked || error.code == kTryAgain;
}

}  // namespace helium::control
