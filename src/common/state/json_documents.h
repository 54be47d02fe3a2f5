// Converts values to and from stored JSON. The functions are pure. Errors: kCorrupt.

#pragma once

#include <fmt/format.h>
#include <nlohmann/json.hpp>
#include <string>
#include "common/base/result.h"
#include "common/base/text/json.h"

namespace helium {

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

}  // namespace helium
