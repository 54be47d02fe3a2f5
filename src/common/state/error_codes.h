// Error codes that only the control plane uses. They extend ErrorCode and appear in no storage protocol.
//
// Operations in control.db store these numbers, so never change or reuse one. Many of them equal an HTTP status, but no
// code may rely on that: http_status() in public_error.h maps codes to statuses.
#pragma once

#include "common/base/result.h"
#include <optional>

namespace helium {

// Private codes. As with the codes of ErrorCode, only the operator sees the error's message. API callers get a generic
// message instead.

// Storage or control.db was restored from an older copy, so the branch's data is in doubt.
inline constexpr ErrorCode kHistoryConflict{100};
inline constexpr ErrorCode kBranchInUse{101};  // Another primary serves the branch.

// Public codes. Tenants read the message and the hint, so neither may contain a path, an address, a command, a log line
// or the name of another project. Such text belongs in the detail.

inline constexpr ErrorCode kInvalidRequest{400};     // The request has a malformed or unacceptable value.
inline constexpr ErrorCode kUnauthenticated{401};    // The API key is missing, unknown, revoked or expired.
inline constexpr ErrorCode kPermissionDenied{403};   // This API key is not permitted to do this.
inline constexpr ErrorCode kObjectNotFound{404};     // The object does not exist, or the API key cannot see it.
inline constexpr ErrorCode kObjectConflict{409};     // The name is taken, or PostgreSQL has rejected the change.
inline constexpr ErrorCode kPasswordNotStored{412};  // The password is not stored.
inline constexpr ErrorCode kNotAllowed{422};         // A rule or a quota forbids the request.
inline constexpr ErrorCode kObjectLocked{423};       // Another operation locks the object. The request can be retried.
inline constexpr ErrorCode kTooManyRequests{429};    // The project's share is used up. The request can be retried.
inline constexpr ErrorCode kTemporarilyUnavailable{
    503};                                      // A component is unavailable or busy. The request can be retried.
inline constexpr ErrorCode kUncleanStop{507};  // The endpoint has stopped, but has lost its unlogged tables.
inline constexpr ErrorCode kNoCapacity{510};   // No machine can guarantee the endpoint's minimum size now.

// Returns true if the error may be temporary, so that the same request can succeed later.
inline bool is_retryable(const Error& error) {
  using enum ErrorCode;
  return error.code == kTimeout || error.code == kUnavailable || error.code == kClosed || error.code == kNoSpace ||
         error.code == kObjectLocked || error.code == kTooManyRequests || error.code == kTemporarilyUnavailable;
}

// Returns no value instead of kNotFound.
template <typename T>
Result<std::optional<T>> unless_missing(Result<T> found) {
  if (found) return std::optional<T>(std::move(*found));
  if (found.error().code == ErrorCode::kNotFound) return std::optional<T>();
  return fail(found.error());
}

// Returns the result's error, if it has one.
template <typename T>
Status without_value(const Result<T>& result) {
  return result ? Status() : fail(result.error());
}

}  // namespace helium
