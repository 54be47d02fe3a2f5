// Instantiates the templates that many units use, so that their code is generated once, with optimization. Nothing
// calls these functions. See precompiled.cmake.

#include "common.h"

namespace helium::precompiled {

template <typename T>
void use_value(T& value) {
  T copy = std::as_const(value), moved = std::move(copy);
  value = moved;
  value = std::move(moved);
}

template <typename T>
void use_in_containers(T value) {
  Result<T> result = std::move(value);
  result = Result<T>(fail(Error{}));
  use_value(result);
  std::optional<T> optional = std::move(*result);
  use_value(optional);
  std::vector<T> vector{value};
  vector.push_back(value);
  vector.push_back(std::move(value));
  use_value(vector);
}

template <typename T>
void use_in_json(nlohmann::json& json, T value) {
  json = {value, std::as_const(value), T(value)};
  json = value;
  json = std::as_const(value);
  json = T(value);
  json.get_to(value);
  value = json.get<T>();
}

// Each length of a string literal is a type of its own.
template <size_t... kLengths>
void use_literals(nlohmann::json& json, std::index_sequence<kLengths...>) {
  ((json = {*static_cast<const char (*)[kLengths + 1]>(nullptr), nullptr}), ...);
}

inline void use_json(nlohmann::json& json, const nlohmann::json& other, std::string text) {
  std::apply(
      [&](auto... values) { (use_in_json(json, values), ...); },
      std::tuple<bool, int, uint16_t, uint32_t, int64_t, uint64_t, double, std::string, std::vector<std::string>>());
  use_literals(json, std::make_index_sequence<28>());
  json = {json, other, nlohmann::json::array(), nlohmann::json::object(), std::string_view(text), text.c_str()};
  json[text] = json["key"] = json[0] = other["key"][text][0].at(text).at(0);
  json.push_back(other);
  json.push_back(json == other || json.contains(text) || json.find(text) != json.end() ||
                 other.find(text) != other.end());
  json.update(other);
  json.erase(text);
  for (const auto& item : json.items()) json = item.value()[item.key()];
  for (const auto& item : other.items()) json = item.value()[item.key()];
  text = json.dump();
}

inline void use_others(std::string text, Status status, std::map<std::string, std::string> map,
                       std::set<std::string> set, std::filesystem::path path) {
  std::apply([](auto... values) { (use_in_containers(values), ...); },
             std::tuple<int, uint32_t, uint64_t, std::string, std::filesystem::path, std::vector<std::string>,
                        std::vector<std::byte>, Lsn, TenantId, TimelineId, TenantTimelineId>());
  status = Status(fail(Error{}));
  use_value(status);
  use_value(map);
  use_value(set);
  map[text] = map["key"] = text + "a" + text + ("b" + text) + 'c' + (text + text).substr(text.find("d"));
  set.insert(text);
  set.insert(std::string(std::string_view(text)));
  text = fmt::format("{}{}{}{}{}{}{}{}{}", (path / text).string(), std::string_view(text), "a", 1, 1u, 1l, 1ul, 1.0,
                     map.contains(text) || set.contains(text));
}

}  // namespace helium::precompiled
