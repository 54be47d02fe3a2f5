// Helpers for tests of functions that reject a request by throwing.
#pragma once

#include <functional>

#include "common/base/text/json.h"
#include "control/api/input.h"

namespace helium::api {

// Runs `action`. Returns the status and the message that the API's caller would get, or "accepted".
inline std::string rejection_of(const std::function<void()>& action) {
  try {
    action();
  } catch (const Error& error) {
    return fmt::format("{} {}", static_cast<int>(control::http_status(error)), control::public_text(error));
  }
  return "accepted";
}

// Owns a parsed request body, so that the Input values taken from it stay valid.
class ParsedBody {
 public:
  explicit ParsedBody(std::string_view text) : value_(parse_json(text)) {}
  Input input() const { return {&value_, ""}; }
  Input operator[](const std::string& field) const { return input()[field]; }

 private:
  const json value_;
};

}  // namespace helium::api
