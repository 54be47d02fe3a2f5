// What a request says, checked as it is read. Pure.
//
// In this folder, whose handlers are little else than checks, a refusal travels as a thrown Error; api.cc makes the answer of it.
#pragma once

#include "control/documents.h"
#include "control/public_error.h"

namespace helium::control_api {

using namespace control;
using nlohmann::json;

// The caller reads `message`, so it must not quote an error of a lower layer. That belongs in `detail`, which is
// logged.
[[noreturn]] inline void refuse(ErrorCode code, std::string message, std::string detail = "") {
  throw Error{public_code({code, "", ""}), std::move(message), std::move(detail)};
}

// Throws the error as it is. The caller of the API gets a fixed text for it unless it is public (public_error.h).
template <typename T>
T must(Result<T> result) {
  if (!result) throw std::move(result).error();
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

// A place in a JSON value that outlives it. Null is as good as absent. What has a wrong type is refused with its path: kInvalid.
class Input {
 public:
  Input(const json* value, std::string path) : value_(value), path_(std::move(path)) {}

  Input operator[](const std::string& field) const;
  explicit operator bool() const { return value_ != nullptr && !value_->is_null(); }
  bool is_null() const { return value_ != nullptr && value_->is_null(); }  // said to be, not left out
  Input required() const;

  std::string text(const std::string& otherwise = "") const;
  // These take their text as well, as a query has it.
  bool flag(bool otherwise = false) const;
  double number(double least, double most, double otherwise) const;
  int64_t integer(int64_t least, int64_t most, int64_t otherwise) const;
  UnixMillis time(UnixMillis otherwise = 0) const;
  // The first if it is absent.
  std::string one_of(std::initializer_list<std::string_view> words) const;
  std::vector<Input> items(size_t count_max) const;
  std::map<std::string, std::string> texts() const;  // an object of them
  // For an object in which a mistyped field would do harm.
  void has_only(std::initializer_list<std::string_view> fields) const;
  // What this server cannot do may be asked for only as false, 0 or empty.
  void unsupported() const;

  [[noreturn]] void reject(std::string_view how) const;

 private:
  const json* value_;
  std::string path_;
};

// An object, of bounded depth; no text is an empty one.
json parse_body(std::string_view text);
std::string rfc3339(UnixMillis time);

}  // namespace helium::control_api
