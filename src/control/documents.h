// Values as the JSON bodies of control.db's documents. Errors: kCorrupt, and those of the store.
#pragma once

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "cluster/cluster.h"

namespace helium::control {

using namespace cluster;

// Bytes that are no UTF-8 are replaced.
inline std::string json_text(const nlohmann::json& value) {
  return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

template <typename T>
Result<T> decode_document(std::string_view what, std::string_view body) {
  try {
    return nlohmann::json::parse(body).get<T>();
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("read {}: {}", what, error.what()));
  }
}

// T() if there is none.
template <typename T>
Result<T> load_document(const Cluster& cluster, const std::string& kind, const std::string& id) {
  const Result<Document> found = cluster.state().find(kind, id);
  if (found) return decode_document<T>(kind, found->body);
  if (found.error().code == ErrorCode::kNotFound) return T();
  return fail(found.error());
}

}  // namespace helium::control
