// Reads typed fields from JSON objects in requests, responses and files, without exceptions. Every error is kInvalid
// and names the field. Nothing here does I/O.

#pragma once

#include <fmt/format.h>

#include <limits>
#include <string>
#include <string_view>
#include <type_traits>

#include "common/base/result.h"
#include "common/base/text/json.h"

namespace helium::wire {

// Parses `text`, which must be a JSON object. `what` names the text in the error.
inline Result<nlohmann::json> parse_json_object(std::string_view text, std::string_view what = "the body") {
  nlohmann::json object = try_parse_json(text);
  if (!object.is_object()) return fail(ErrorCode::kInvalid, fmt::format("{} is not a JSON object", what));
  return object;
}

// Returns the field `name` of `object`. T is std::string, bool, or an unsigned integer type that the value must fit in.
template <typename T>
Result<T> json_field(const nlohmann::json& object, const char* name) {
  const auto value = object.find(name);
  if (value == object.end()) return fail(ErrorCode::kInvalid, fmt::format("field '{}' is missing", name));
  std::string expected;
  if constexpr (std::is_same_v<T, std::string>) {
    if (value->is_string()) return value->get<T>();
    expected = "a string";
  } else if constexpr (std::is_same_v<T, bool>) {
    if (value->is_boolean()) return value->get<T>();
    expected = "true or false";
  } else {
    static_assert(std::is_unsigned_v<T>);
    constexpr uint64_t kMax = std::numeric_limits<T>::max();
    if (value->is_number_unsigned() && value->get<uint64_t>() <= kMax) return value->get<T>();
    expected = kMax == UINT64_MAX ? "a non-negative integer" : fmt::format("an integer between 0 and {}", kMax);
  }
  return fail(ErrorCode::kInvalid, fmt::format("field '{}' must be {}", name, expected));
}

// Returns the string field `name` of `object`, converted by `parse`, for example parse_lsn.
template <typename Parse>
std::invoke_result_t<Parse, std::string_view> json_field(const nlohmann::json& object, const char* name, Parse parse) {
  HELIUM_ASSIGN(const std::string text, json_field<std::string>(object, name));
  auto value = parse(text);
  if (!value) return fail(std::move(value).error().context(fmt::format("field '{}'", name)));
  return value;
}

// Reads many fields of one object and keeps the first error, so that the caller checks status() only once. A field
// that cannot be read gives a default-constructed value. The object must outlive the reader.
class JsonReader {
 public:
  explicit JsonReader(const nlohmann::json& object) : object_(object) {}

  // These functions read a field like json_field(). get_or() returns `fallback` if the field is missing.
  template <typename T>
  T get(const char* name) {
    return value_of(json_field<T>(object_, name));
  }
  template <typename T>
  T get_or(const char* name, T fallback) {
    return has(name) ? get<T>(name) : fallback;
  }
  template <typename Parse>
  auto parsed(const char* name, Parse parse) {
    return value_of(json_field(object_, name, parse));
  }

  // Calls `read` with a JsonReader for the field `name`, which must be an object.
  template <typename Read>
  void read_object(const char* name, Read read) {
    const auto value = object_.find(name);
    if (value == object_.end() || !value->is_object()) return reject(fmt::format("field '{}' must be an object", name));
    read_nested(name, *value, read);
  }
  // Calls `read` with a JsonReader for each element of the field `name`, which must be an array of objects. Stops at
  // the first error.
  template <typename Read>
  void read_objects(const char* name, Read read) {
    const auto array = object_.find(name);
    if (array == object_.end() || !array->is_array()) return reject(fmt::format("field '{}' must be an array", name));
    for (const nlohmann::json& element : *array) {
      if (!element.is_object()) reject(fmt::format("field '{}' must contain only objects", name));
      if (!status_) return;
      read_nested(name, element, read);
    }
  }

  bool has(const char* name) const { return object_.contains(name); }
  // Records an error that the caller found, unless there is an earlier one.
  void reject(std::string message) {
    if (status_) status_ = fail(ErrorCode::kInvalid, std::move(message));
  }
  const Status& status() const { return status_; }

 private:
  template <typename T>
  T value_of(Result<T> result) {
    if (result) return *std::move(result);
    if (status_) status_ = fail(std::move(result).error());
    return T{};
  }
  template <typename Read>
  void read_nested(const char* name, const nlohmann::json& object, Read& read) {
    JsonReader nested(object);
    read(nested);
    if (status_ && !nested.status_) status_ = fail(std::move(nested.status_).error().context(name));
  }

  const nlohmann::json& object_;
  Status status_;
};

}  // namespace helium::wire
