// The messages of /admin/v1 (docs/protocols/admin.md). They are plain values.

#pragma once

#include "common/base/text/fields.h"

namespace helium::admin {

using nlohmann::json;

// The Unix socket in the directory run. Requests carry no key, because only the owner of all keys can reach it.
inline constexpr const char* kSocketName = "admin.sock";

struct CommandRequest {
  std::string name;          // of a function in commands.h
  nlohmann::json arguments;  // by their position, starting with "1"
};
HELIUM_REQUIRED_FIELDS(CommandRequest, name, arguments)

struct PrintedText {
  bool is_result = true;  // It belongs on stdout.
  std::string text;
};
HELIUM_REQUIRED_FIELDS(PrintedText, is_result, text)

struct CommandProgress {
  std::string id{};
  std::vector<PrintedText> output{};  // since the previous response
  bool has_ended = false;
  std::optional<std::string> error{};
  std::string hint{};
};
HELIUM_REQUIRED_FIELDS(CommandProgress, id, output, has_ended, error, hint)

// A command cannot ask its user. It fails with this text and the object, and the client repeats it with a Confirmation.
inline constexpr std::string_view kUnconfirmedDeletion = "this would permanently delete ";
struct Confirmation {
  bool of_anything = false;
  std::string object;
};
HELIUM_FIELDS(Confirmation, of_anything, object)

}  // namespace helium::admin
