// Errors of the control plane alone, which travel in no protocol of storage. Each is a status of the API.
// The message of an error with one of these codes is shown to tenants: see public_error.h.
#pragma once

#include "base/result.h"

namespace helium::control {

inline constexpr ErrorCode kBadRequest{400};
inline constexpr ErrorCode kNoKey{401};
inline constexpr ErrorCode kForbidden{403};   // not with this API key
inline constexpr ErrorCode kNoSuchObject{404};
inline constexpr ErrorCode kConflict{409};
inline constexpr ErrorCode kNotKept{412};     // the password is not stored
inline constexpr ErrorCode kNotAllowed{422};  // by a rule or a quota
inline constexpr ErrorCode kLocked{423};      // another operation has the object; trying again helps
inline constexpr ErrorCode kServerError{500};
inline constexpr ErrorCode kTryAgain{503};
inline constexpr ErrorCode kUncleanStop{507};  // the endpoint has stopped, and has lost its unlogged tables

// Trying again may help.
inline bool is_passing(const Error& error) {
  using enum ErrorCode;
  return error.code == kTimeout || error.code == kUnavailable || error.code == kClosed || error.code == kNoSpace ||
         error.code == kLocked || error.code == kTryAgain;
}

}  // namespace helium::control
