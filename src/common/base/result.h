// Error handling. Expected failures (corrupt data, lost connections, full disks) are returned as a Result<T>. Violated
// invariants use CHECK instead.
//
// An error code exists only where a caller acts on it. Everything else goes into the message, which has the form "verb
// object: cause" and gains context as it propagates. Advice goes into the hint. No code may depend on the wording of
// either. These are plain values that any thread may use.

#pragma once

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

namespace helium {

// These numbers are sent in the page service protocol, so never reuse or change them.
enum class ErrorCode : uint16_t {
  kInternal = 1,            // A bug or an unknown cause.
  kInvalid = 2,             // The request or input is malformed.
  kNotFound = 3,            // The tenant, timeline, relation or file does not exist.
  kExists = 4,              // The object already exists.
  kCorrupt = 5,             // A checksum, magic number or structure is wrong.
  kTruncated = 6,           // The data is shorter than expected.
  kUnsupportedVersion = 7,  // The format version is too new or too old for this release.
  kIo = 8,                  // An operating system call failed.
  kNoSpace = 9,             // The disk is full.
  kTimeout = 10,            // The operation timed out. A retry may succeed.
  kUnavailable = 11,        // The peer cannot be reached. A retry may succeed.
  kFenced = 12,             // Another compute has taken over the timeline in a later term, so the requester must stop.
  kLsnTooOld = 13,          // The LSN is older than the retained history.
  kLsnInFuture = 14,        // The LSN is beyond the end of the WAL, even after waiting.
  kRedo = 15,               // A WAL record cannot be applied to its page. Only that page is affected.
  kClosed = 16,             // The peer closed the connection.
  kCanceled = 17,           // This process is shutting down.
};

std::string_view to_string(ErrorCode code);

struct [[nodiscard]] Error {
  ErrorCode code = ErrorCode::kInternal;
  std::string message;
  // Text for the operator only, such as paths, log lines or the names of other projects. Logs and the command line
  // print it. The API and the proxy never send it to a client.
  std::string detail;
  // Tells the reader what to do, in full sentences: "Run 'helium start'." It is empty if there is no useful advice.
  std::string hint;

  // Prefixes the message with "what: ". The other fields do not change.
  [[gnu::cold]] Error context(std::string_view what) &&;

  // Returns the message followed by the detail.
  std::string description() const;

  // Returns the message, the detail and the hint as one line, for logs and for protocols that have only one text field.
  std::string full_text() const;
};

template <typename T>
using Result = std::expected<T, Error>;
using Status = Result<void>;

// These functions are "cold", so the compiler neither inlines nor optimizes for speed on a path that calls them. Helium
// has thousands of such paths.
[[gnu::cold]] std::unexpected<Error> fail(ErrorCode code, std::string message);
[[gnu::cold]] std::unexpected<Error> fail(ErrorCode code, std::string message, std::string hint);
[[gnu::cold]] std::unexpected<Error> fail(Error&& error);
[[gnu::cold]] std::unexpected<Error> fail(const Error& error);

// Converts an errno value to an error. ENOSPC and EDQUOT become kNoSpace, ENOENT becomes kNotFound, EEXIST becomes
// kExists, and all others become kIo.
[[gnu::cold]] std::unexpected<Error> fail_errno(std::string_view what, int errno_value);

}  // namespace helium

// Evaluates `expr` (a Result or Status). If it failed, returns its error from the enclosing function.
#define HELIUM_TRY(expr)                                                                                \
  do {                                                                                                  \
    if (auto helium_try_ = (expr); !helium_try_) return ::helium::fail(std::move(helium_try_).error()); \
  } while (0)

#define HELIUM_CONCAT_(a, b) a##b
#define HELIUM_CONCAT(a, b) HELIUM_CONCAT_(a, b)
// HELIUM_ASSIGN(auto x, f()) assigns the value of f() to x, or returns its error from the enclosing function.
#define HELIUM_ASSIGN(decl, expr) HELIUM_ASSIGN_(HELIUM_CONCAT(helium_res_, __LINE__), decl, expr)
#define HELIUM_ASSIGN_(tmp, decl, expr)                    \
  auto tmp = (expr);                                       \
  if (!tmp) return ::helium::fail(std::move(tmp).error()); \
  decl = std::move(*tmp)
