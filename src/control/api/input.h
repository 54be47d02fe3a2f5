// Reads and validates the fields of a request. Does no I/O.
//
// The handlers in this directory consist mostly of checks, so they reject a request by throwing an Error. api.cc
// converts it into the response.
#pragma once

#include "control/core/public_error.h"

namespace helium::api {

using nlohmann::json;

using state::rfc3339;

inline constexpr int64_t kJsonIntegerMax = int64_t{1} << 53;  // A JSON client may round larger integers.

// Rejects the request. `code` must be a public code (error_codes.h). The API's caller reads `message` and `hint`, so
// they must not quote an error of a lower layer.
[[noreturn]] inline void reject_request(ErrorCode code, std::string message, std::string hint = "") {
  throw Error{.code = code, .message = std::move(message), .hint = std::move(hint)};
}

// Returns the value of `result`, or throws its error unchanged. Unless the error has a public code (public_error.h),
// the HTTP response has a generic message instead of the error's text.
template <typename T>
T or_throw(Result<T> result) {
  if (!result) throw std::move(result).error();
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

// Throws an error about the caller's own input, which control::make_public() lets the caller read.
inline void or_reject(Status status) { or_throw(control::make_public(std::move(status))); }

// A view of one field in a JSON value, which must outlive the view. Null counts as absent. A value of the wrong type is
// rejected as invalid, and the error names its path.
class Input {
 public:
  Input() = default;  // An absent field.
  Input(const json* value, std::string path) : value_(value), path_(std::move(path)) {}

  Input operator[](const std::string& field) const;
  explicit operator bool() const { return value_ != nullptr && !value_->is_null(); }
  bool is_null() const { return value_ != nullptr && value_->is_null(); }  // True only for an explicit null.
  Input required() const;  // Returns this field, and rejects the request if it is absent.

  std::string text(const std::string& default_value = "") const;
  // flag(), number(), integer() and time() also accept their value as a JSON string, because query parameters are
  // always strings.
  bool flag(bool default_value = false) const;
  double number(double min, double max, double default_value) const;
  int64_t integer(int64_t min, int64_t max, int64_t default_value) const;
  state::UnixMillis time(state::UnixMillis default_value = 0) const;
  // Like time(), but an explicit null gives 0, which means "never".
  state::UnixMillis expiry(state::UnixMillis default_value) const { return is_null() ? 0 : time(default_value); }
  // Returns the value, which must be one of `words`. Defaults to the first word.
  std::string one_of(std::initializer_list<std::string_view> words) const;
  std::vector<Input> items(size_t count_max) const;
  std::map<std::string, std::string> string_map() const;  // Reads an object whose values are strings.
  // Rejects unknown fields. Use it for objects in which a mistyped field would do harm.
  void check_known_fields(std::initializer_list<std::string_view> fields) const;
  // Rejects an option that this server does not support, unless its value is false, 0 or empty.
  void reject_if_set() const;

  // Rejects the request with the field's path followed by `problem`, for example "limit must be a whole number".
  [[noreturn]] void reject(std::string_view problem, std::string hint = "") const;

 private:
  const json* value_ = nullptr;
  std::string path_;
};

// Parses a JSON object of limited depth. Empty text gives an empty object.
json parse_body(std::string_view text);

}  // namespace helium::api
