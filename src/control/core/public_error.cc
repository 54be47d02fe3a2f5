#include "control/core/public_error.h"

#include <fmt/format.h>

#include <optional>
#include <regex>

namespace helium::control {
namespace {

// Returns the HTTP status for an error code that tenants may see (a public code), or nullopt for any other code.
std::optional<HttpStatus> status_of_public_code(ErrorCode code) {
  constexpr std::pair<ErrorCode, HttpStatus> kStatuses[] = {
      {kInvalidRequest, HttpStatus::kBadRequest},       {kUnauthenticated, HttpStatus::kUnauthorized},
      {kPermissionDenied, HttpStatus::kForbidden},      {kObjectNotFound, HttpStatus::kNotFound},
      {kObjectConflict, HttpStatus::kConflict},         {kPasswordNotStored, HttpStatus::kPreconditionFailed},
      {kNotAllowed, HttpStatus::kUnprocessableContent}, {kObjectLocked, HttpStatus::kLocked},
      {kTooManyRequests, HttpStatus::kTooManyRequests}, {kTemporarilyUnavailable, HttpStatus::kServiceUnavailable},
      {kUncleanStop, HttpStatus::kInsufficientStorage}, {kNoCapacity, HttpStatus::kServiceUnavailable},
  };
  for (const auto& [public_code, status] : kStatuses) {
    if (public_code == code) return status;
  }
  return std::nullopt;
}

// What a tenant learns of an error.
struct TenantError {
  HttpStatus status;
  std::string_view message, hint;
};

TenantError tenant_error(const Error& error) {
  using enum HttpStatus;
  constexpr std::string_view kRetry = "Try again later.", kContact = "Contact the server's operator.";
  if (const std::optional<HttpStatus> status = status_of_public_code(error.code))
    return {*status, error.message, error.hint};
  if (error.code == kHistoryConflict) {
    return {kConflict, "the branch is unavailable, because part of the server's state was restored from an older copy",
            "The server's operator must recover the branch."};
  }
  if (error.code == kBranchInUse)
    return {kConflict, "another read-write endpoint is running on this branch",
            "Suspend that endpoint, or connect to it instead."};
  const HttpStatus failure = is_retryable(error) ? kServiceUnavailable : kInternalServerError;
  switch (error.code) {
    case ErrorCode::kInvalid: return {kBadRequest, "the server could not process this request", ""};
    case ErrorCode::kLsnTooOld:
      return {kBadRequest, "the LSN or time is older than the branch's retention period",
              "Choose a later LSN or time."};
    case ErrorCode::kLsnInFuture:
      return {kBadRequest, "the LSN or time is after the end of the branch's history",
              "Choose an earlier LSN or time."};
    case ErrorCode::kNotFound:
      return {kNotFound, "a branch, endpoint or other object that the request needs was not found", ""};
    case ErrorCode::kExists: return {kConflict, "the request conflicts with the current state of the server", kContact};
    case ErrorCode::kNoSpace: return {failure, "the server's disk is full", kRetry};
    case ErrorCode::kTimeout: return {failure, "the request timed out inside the server", kRetry};
    case ErrorCode::kUnavailable:
    case ErrorCode::kClosed: return {failure, "a component of the server is not available", kRetry};
    default: return {failure, "internal server error", ""};
  }
}

void append_sentence(std::string& text, std::string_view sentence) {
  if (sentence.empty()) return;
  text += text.ends_with('.') ? " " : ". ";
  text += sentence;
}

// Returns true if the text contains something with the shape of a path, a URL, an address, a command, a command-line
// option or a log line. A text that is too long to search counts too.
bool has_internal_details(const std::string& text) {
  constexpr size_t kLengthMax = 2000;
  static const std::regex kInternal(
      R"re((^|[ '"(=])(\.{0,2}/|--[a-z])|\.helium|://|\d\.\d+\.\d+\.\d+|[a-z\]]:\d{4}|'helium |\{")re");
  return text.size() > kLengthMax || std::regex_search(text, kInternal);
}

}  // namespace

HttpStatus http_status(const Error& error) { return tenant_error(error).status; }

bool is_public(const Error& error) { return status_of_public_code(error.code).has_value(); }

std::string public_message(const Error& error) { return std::string(tenant_error(error).message); }

std::string public_text(const Error& error, std::string_view request_id) {
  std::string text = public_message(error);
  append_sentence(text, tenant_error(error).hint);
  if (!is_public(error) && !request_id.empty())
    append_sentence(text, fmt::format("The server's log has the cause under request id {}.", request_id));
  return text;
}

Error with_public_code(ErrorCode code, Error error) {
  error.code = code;
  if (!has_internal_details(error.hint)) return error;
  if (error.detail.empty())
    error.detail = error.hint;
  else
    append_sentence(error.detail, error.hint);
  error.hint.clear();
  return error;
}

Error make_public(Error error) {
  if (has_internal_details(error.message)) return error;
  switch (error.code) {
    case ErrorCode::kInvalid:
    case ErrorCode::kLsnTooOld:
    case ErrorCode::kLsnInFuture: return with_public_code(kInvalidRequest, std::move(error));
    case ErrorCode::kNotFound: return with_public_code(kObjectNotFound, std::move(error));
    case ErrorCode::kExists: return with_public_code(kObjectConflict, std::move(error));
    default: return error;
  }
}

}  // namespace helium::control
