#include "control/core/public_error.h"

#include <algorithm>
#include <regex>

namespace helium::control {
namespace {

// Returns the length of the leading clauses that have no path, URL, address, command or log line.
size_t harmless_length(const std::string& message) {
  constexpr size_t kLengthMax = 2000;
  static const std::regex kInternal(
      R"re((^|[ '"(=])\.{0,2}/|\.helium|://|\d\.\d+\.\d+\.\d+|[a-z\]]:\d{4}|'helium |\{")re");
  const std::string head = message.substr(0, kLengthMax);
  std::smatch found;
  if (!std::regex_search(head, found, kInternal)) return head.size();
  for (auto at = static_cast<size_t>(found.position()); at > 0; --at) {
    if (head[at] == '\n' || head.compare(at, 2, ": ") == 0 || head.compare(at, 2, "; ") == 0) return at;
    if (head.compare(at - 1, 2, ": ") == 0 || head.compare(at - 1, 2, "; ") == 0) return at - 1;
  }
  return 0;
}

// The message only selects one of the fixed texts.
std::string unavailable_text(const Error& error) {
  if (error.code == ErrorCode::kNoSpace) return "the server's disk is full: try again later";
  const size_t pageserver = error.message.find("pageserver"), safekeeper = error.message.find("safekeeper");
  if (pageserver < safekeeper) return "the pageserver is not available: try again later";
  if (safekeeper < pageserver) return "too few safekeepers are available: try again later";
  if (error.code == ErrorCode::kTimeout) return "the server did not finish in time: try again";
  return "a part of the server is not available: try again later";
}

}  // namespace

ErrorCode public_code(const Error& error) {
  if (error.code >= kBadRequest) return error.code;
  switch (error.code) {
    case ErrorCode::kInvalid:
    case ErrorCode::kLsnTooOld:
    case ErrorCode::kLsnInFuture: return kBadRequest;
    case ErrorCode::kNotFound: return kNoSuchObject;
    case ErrorCode::kExists: return kConflict;
    default: return is_passing(error) ? kTryAgain : kServerError;
  }
}

std::string public_text(const Error& error) {
  if (is_public(error)) return error.message;
  switch (error.code) {
    case ErrorCode::kInvalid: return "the server cannot carry out this request";
    case ErrorCode::kLsnTooOld:
    case ErrorCode::kLsnInFuture:
      return "the LSN or time lies outside the branch's window of history: name another one";
    case ErrorCode::kNotFound: return "a branch, endpoint or other object that the request needs was not found";
    case ErrorCode::kExists: return "the request conflicts with something that exists on the server";
    default: return is_passing(error) ? unavailable_text(error) : "the server had an internal error";
  }
}

Error made_public(Error error) {
  const ErrorCode code = public_code(error);
  if (is_public(error) || (code != kBadRequest && code != kNoSuchObject && code != kConflict)) return error;
  const size_t length = harmless_length(error.message);
  if (length == 0) return error;
  const std::string whole = error.full_text();
  const size_t rest = std::min(whole.find_first_not_of(":; \n", length), whole.size());
  return Error{code, whole.substr(0, length), whole.substr(rest)};
}

}  // namespace helium::control
