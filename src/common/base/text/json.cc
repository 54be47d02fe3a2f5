#include "common/base/text/json.h"

namespace helium {

nlohmann::json parse_json(std::string_view text, const nlohmann::json::parser_callback_t& callback) {
  return nlohmann::json::parse(text, callback);
}

nlohmann::json try_parse_json(std::string_view text, const nlohmann::json::parser_callback_t& callback) {
  return nlohmann::json::parse(text, callback, /*allow_exceptions=*/false);
}

}  // namespace helium
