#include "control/api/input.h"

#include <cmath>

#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/base/timestamp.h"

namespace helium::api {

void Input::reject(std::string_view problem, std::string hint) const {
  const std::string subject = path_.empty() ? "the request body" : path_;
  reject_request(kInvalidRequest, fmt::format("{} {}", subject, problem), std::move(hint));
}

Input Input::operator[](const std::string& field) const {
  if (*this && !value_->is_object()) reject("must be an object");
  return {*this && value_->contains(field) ? &value_->at(field) : nullptr, path_.empty() ? field : path_ + "." + field};
}

Input Input::required() const {
  if (!*this) reject("is required");
  return *this;
}

std::string Input::text(const std::string& default_value) const {
  if (!*this) return default_value;
  if (!value_->is_string() || value_->get<std::string>().contains('\0'))
    reject("must be a string without NUL characters");
  return value_->get<std::string>();
}

bool Input::flag(bool default_value) const {
  if (!*this) return default_value;
  if (*value_ == true || *value_ == "true" || *value_ == "True") return true;
  if (*value_ == false || *value_ == "false" || *value_ == "False") return false;
  reject("must be true or false");
}

double Input::number(double min, double max, double default_value) const {
  if (!*this) return default_value;
  const json value = value_->is_string() ? try_parse_json(text()) : *value_;
  if (!value.is_number() || value.get<double>() < min || value.get<double>() > max)
    reject(fmt::format("must be a number from {} to {}", min, max));
  return value.get<double>();
}

int64_t Input::integer(int64_t min, int64_t max, int64_t default_value) const {
  if (!*this) return default_value;
  const double value = number(static_cast<double>(min), static_cast<double>(max), 0);
  if (value != std::floor(value)) reject("must be a whole number");
  return static_cast<int64_t>(value);
}

state::UnixMillis Input::time(state::UnixMillis default_value) const {
  if (!*this) return default_value;
  const Result<Timestamp> parsed = parse_timestamp(text());
  if (!parsed) reject("must be an RFC 3339 timestamp such as 2026-11-22T06:00:00Z");
  return std::max<state::UnixMillis>(1, parsed->time_since_epoch().count() / 1000);
}

std::string Input::one_of(std::initializer_list<std::string_view> words) const {
  std::string word = text(std::string(*words.begin()));
  if (std::ranges::find(words, word) == words.end())
    reject(fmt::format("must be {} on this server", fmt::join(words, " or ")));
  return word;
}

std::vector<Input> Input::items(size_t count_max) const {
  std::vector<Input> items;
  if (!*this) return items;
  if (!value_->is_array() || value_->size() > count_max)
    reject(fmt::format("must be an array of at most {} items", count_max));
  for (const json& item : *value_) items.emplace_back(&item, fmt::format("{}[{}]", path_, items.size()));
  return items;
}

std::map<std::string, std::string> Input::string_map() const {
  std::map<std::string, std::string> string_map;
  if (!*this) return string_map;
  for (const auto& item : value_->items()) string_map[item.key()] = (*this)[item.key()].text();
  return string_map;
}

void Input::check_known_fields(std::initializer_list<std::string_view> fields) const {
  for (const auto& item : required().value_->items()) {
    if (std::ranges::find(fields, item.key()) == fields.end())
      reject(fmt::format("may have only these fields: {}", fmt::join(fields, ", ")));
  }
}

void Input::reject_if_set() const {
  if (*this && !value_->empty() && *value_ != false && *value_ != 0)
    reject("is not available on this server", "Omit this field.");
}

json parse_body(std::string_view text) {
  // A callback of the parser could check this too, but makes it take quadratic time.
  constexpr size_t kDepthMax = 16;
  const JsonShape shape = measure_json(text);
  if (shape.depth > kDepthMax) reject_request(kInvalidRequest, "the request body is nested too deeply");
  // A parsed value takes about 100 bytes, so a large body of tiny values would exceed its share of memory many times.
  constexpr size_t kValuesInAnyBody = 64 << 10, kBytesPerValueMin = 10;
  if (shape.values > std::max(kValuesInAnyBody, text.size() / kBytesPerValueMin))
    reject_request(kInvalidRequest, "the request body has too many values");
  json body = text.empty() ? json::object() : try_parse_json(text);
  if (!body.is_object()) reject_request(kInvalidRequest, "the request body is not a valid JSON object");
  return body;
}

}  // namespace helium::api
