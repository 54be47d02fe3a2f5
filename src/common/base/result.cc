#include "common/base/result.h"

#include <cerrno>
#include <cstring>

#include "common/base/root_hooks.h"

namespace helium {
namespace {

std::string with_absolute_paths(std::string text) {
  if (working_dir_in_errors == nullptr) return text;
  for (const char* relative : {"'./", "'.'"}) {
    for (size_t at = 0; (at = text.find(relative, at)) != text.npos; at += std::strlen(working_dir_in_errors))
      text.replace(at + 1, 1, working_dir_in_errors);
  }
  return text;
}

}  // namespace

std::string_view to_string(ErrorCode code) {
  switch (code) {
    case ErrorCode::kInternal: return "internal";
    case ErrorCode::kInvalid: return "invalid";
    case ErrorCode::kNotFound: return "not found";
    case ErrorCode::kExists: return "exists";
    case ErrorCode::kCorrupt: return "corrupt";
    case ErrorCode::kTruncated: return "truncated";
    case ErrorCode::kUnsupportedVersion: return "unsupported version";
    case ErrorCode::kIo: return "io";
    case ErrorCode::kNoSpace: return "no space";
    case ErrorCode::kTimeout: return "timeout";
    case ErrorCode::kUnavailable: return "unavailable";
    case ErrorCode::kFenced: return "fenced";
    case ErrorCode::kLsnTooOld: return "lsn too old";
    case ErrorCode::kLsnInFuture: return "lsn in future";
    case ErrorCode::kRedo: return "redo";
    case ErrorCode::kClosed: return "closed";
    case ErrorCode::kCanceled: return "canceled";
  }
  return "unknown";
}

Error Error::context(std::string_view what) && {
  return Error{code, with_absolute_paths(std::string(what)) + ": " + std::move(message), std::move(detail),
               std::move(hint)};
}

std::string Error::description() const {
  return with_absolute_paths(detail.empty() ? message : message + ": " + detail);
}

std::string Error::full_text() const { return hint.empty() ? description() : description() + ". " + hint; }

std::unexpected<Error> fail(ErrorCode code, std::string message) {
  return fail(Error{code, with_absolute_paths(std::move(message))});
}

std::unexpected<Error> fail(ErrorCode code, std::string message, std::string hint) {
  return fail(Error{
      .code = code, .message = with_absolute_paths(std::move(message)), .hint = with_absolute_paths(std::move(hint))});
}

std::unexpected<Error> fail(Error&& error) { return std::unexpected(std::move(error)); }

std::unexpected<Error> fail(const Error& error) { return std::unexpected(error); }

std::unexpected<Error> fail_errno(std::string_view what, int errno_value) {
  ErrorCode code = ErrorCode::kIo;
  if (errno_value == ENOSPC || errno_value == EDQUOT) code = ErrorCode::kNoSpace;
  if (errno_value == ENOENT) code = ErrorCode::kNotFound;
  if (errno_value == EEXIST) code = ErrorCode::kExists;
  return fail(code, std::string(what) + ": " + std::strerror(errno_value));
}

}  // namespace helium
