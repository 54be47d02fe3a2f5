// A Refusal is the error with which a client is rejected. It is a plain value.

#pragma once

#include <expected>
#include <string>

namespace helium::proxy {

// SQLSTATEs.
inline constexpr const char* kConnectionFailure = "08006";
inline constexpr const char* kProtocolViolation = "08P01";
inline constexpr const char* kFeatureNotSupported = "0A000";
inline constexpr const char* kNotAuthorized = "28000";
inline constexpr const char* kWrongPassword = "28P01";
inline constexpr const char* kInsufficientPrivilege = "42501";
inline constexpr const char* kInsufficientResources = "53000";
inline constexpr const char* kTooManyConnections = "53300";
inline constexpr const char* kProgramLimitExceeded = "54000";
inline constexpr const char* kQueryCanceled = "57014";
inline constexpr const char* kCannotConnectNow = "57P03";

struct Refusal {
  std::string sqlstate;  // if empty, the connection is closed without an error message
  std::string message;
  std::string hint;
  // When PostgreSQL refused the login: its messages up to the ErrorResponse, which the client gets unchanged.
  std::string response{};
  std::string routine{};  // the R (routine) field of that ErrorResponse

  // Returns the message and the hint as one line, for logs.
  std::string full_text() const { return hint.empty() ? message : message + ". " + hint; }
};

// A value, or the error with which the client is rejected.
template <typename T>
using ClientResult = std::expected<T, Refusal>;

inline std::unexpected<Refusal> refuse(std::string sqlstate, std::string message, std::string hint = {}) {
  return std::unexpected(Refusal{std::move(sqlstate), std::move(message), std::move(hint)});
}
// Closes the connection without sending an error.
inline std::unexpected<Refusal> close_silently() { return std::unexpected(Refusal()); }

}  // namespace helium::proxy

namespace helium {

// Lets HELIUM_TRY and HELIUM_ASSIGN return the error of a ClientResult.
template <std::same_as<proxy::Refusal> T>
[[gnu::cold]] std::unexpected<T> fail(T refusal) {
  return std::unexpected(std::move(refusal));
}

}  // namespace helium
