// Errors of the control plane alone, which travel in no protocol of storage. Each is a status of the API.
#pragma once

#include "base/result.h"

namespace helium::control {

inline constexpr ErrorCode kNoKey{401};
inline constexpr ErrorCode kForbidden{403};   // not with this API key
inline constexpr ErrorCode kNotKept{412};     // the password is not stored
inline constexpr ErrorCode kNotAllowed{422};  // by a rule or a quota
inline constexpr ErrorCode kLocked{423};      // another operation has the object; trying again helps

// Trying again may help.
inline bool is_passing(const Error& error) {
  using enum ErrorCode;
  return error.code == kTimeout || error.code == kUnavailable || error.code == kClosed || error.code == kNoSpace ||
         error.code == kLocked;
}

}  // namespace helium::control
