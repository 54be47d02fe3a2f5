#include "common/state/unknown_fields.h"

#include <string>
#include <utility>

namespace helium::state {
namespace {

// Returns the element of `list` that has the same id as `element`, or null.
template <typename Json>
Json* element_with_same_id(Json& list, const nlohmann::json& element) {
  if (!element.contains("id")) return nullptr;
  for (Json& each : list) {
    if (each.contains("id") && each["id"] == element["id"]) return &each;
  }
  return nullptr;
}

}  // namespace

nlohmann::json find_unknown_fields(const nlohmann::json& stored, const nlohmann::json& known) {
  nlohmann::json unknown;
  if (stored.is_object() && known.is_object()) {
    for (const auto& field : stored.items()) {
      const std::string& name = field.key();
      nlohmann::json found = known.contains(name) ? find_unknown_fields(field.value(), known[name]) : field.value();
      if (!found.is_null()) unknown[name] = std::move(found);
    }
  } else if (stored.is_array() && known.is_array()) {
    for (const nlohmann::json& element : stored) {
      const nlohmann::json* const same = element_with_same_id(known, element);
      nlohmann::json found = same != nullptr ? find_unknown_fields(element, *same) : nlohmann::json();
      if (found.is_null()) continue;
      found["id"] = element["id"];
      unknown.push_back(std::move(found));
    }
  }
  return unknown;
}

void add_unknown_fields(nlohmann::json& document, const nlohmann::json& unknown) {
  if (document.is_object() && unknown.is_object()) {
    for (const auto& field : unknown.items()) {
      if (document.contains(field.key()))
        add_unknown_fields(document[field.key()], field.value());
      else
        document[field.key()] = field.value();
    }
  } else if (document.is_array() && unknown.is_array()) {
    for (const nlohmann::json& element : unknown) {
      if (nlohmann::json* const same = element_with_same_id(document, element)) add_unknown_fields(*same, element);
    }
  }
}

}  // namespace helium::state
