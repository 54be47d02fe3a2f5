#include "common/base/text/fields.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace helium {

FieldError::FieldError(std::string field_path, std::string field_problem)
    : nlohmann::json::exception(0, ((field_path.empty() ? "the value" : field_path) + " " + field_problem).c_str()),
      path(std::move(field_path)),
      problem(std::move(field_problem)) {}

namespace field_codec {

std::string snake_case(std::string_view enumerator) {
  std::string name;
  for (const char letter : enumerator.substr(1)) {
    const bool is_capital = letter >= 'A' && letter <= 'Z';
    if (is_capital && !name.empty()) name += '_';
    name += is_capital ? static_cast<char>(letter - 'A' + 'a') : letter;
  }
  return name;
}

void check_integer(const nlohmann::json& in, int64_t min, uint64_t max) {
  if (in.is_number_integer()) {
    const bool is_negative = !in.is_number_unsigned() && in.get<int64_t>() < 0;
    if (is_negative ? in.get<int64_t>() >= min : in.get<uint64_t>() <= max) return;
  }
  throw FieldError("", fmt::format("must be an integer from {} to {}", min, max));
}

size_t find_name(const nlohmann::json& in, const std::vector<std::string>& names) {
  for (const std::string& name : {in.get<std::string>(), std::string("unknown")}) {
    if (const auto found = std::ranges::find(names, name); found != names.end()) return found - names.begin();
  }
  throw FieldError("", fmt::format("must be one of {}, unless a newer release has written it", fmt::join(names, ", ")));
}

void Reader::read_field(const char* key, bool is_required, void (*convert)(const nlohmann::json&, void*),
                        void* member) const {
  if (!object.is_object()) throw FieldError("", "must be an object");
  const auto found = object.find(key);
  if (found == object.end()) {
    if (is_required) throw FieldError(key, "is missing");
    return;
  }
  try {
    convert(*found, member);
  } catch (const FieldError& inner) {
    throw FieldError(inner.path.empty() ? key : fmt::format("{}.{}", key, inner.path), inner.problem);
  } catch (const std::exception&) {
    throw FieldError(key, "has the wrong type or form");
  }
}

}  // namespace field_codec
}  // namespace helium
