// Converts values to and from the JSON bodies of documents in control.db. Errors: kCorrupt, and those of StateStore.
#pragma once

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "control/state/cluster.h"

namespace helium::control {

// Serializes JSON, replacing bytes that are not valid UTF-8.
inline std::string json_text(const nlohmann::json& value) {
  return value.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

template <typename T>
Result<T> decode_document(std::string_view what, std::string_view body) {
  try {
    return parse_json(body).get<T>();
  } catch (const nlohmann::json::parse_error&) {  // Its text could quote a secret or a tenant's data.
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode the stored {}: it is not JSON", what));
  } catch (const std::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("could not decode the stored {}: {}", what, error.what()));
  }
}

// Loads and decodes a document. Returns T() if it does not exist.
template <typename T>
Result<T> load_document(const state::Cluster& cluster, const std::string& kind, const std::string& id) {
  const Result<state::Document> found = cluster.state().find(kind, id);
  if (found) return decode_document<T>(kind, found->body);
  if (found.error().code == ErrorCode::kNotFound) return T();
  return fail(found.error());
}

}  // namespace helium::control
