// Asks the user on the terminal. Questions go to stderr.
#pragma once

#include <optional>
#include <string>

#include "common/base/result.h"
#include "control/admin/protocol.h"

namespace helium::cli {

// Returns whether stdin and stderr are terminals.
bool is_interactive();
// Returns nullopt at the end of the input.
std::optional<std::string> read_input_line(const std::string& prompt);
// Returns true only if the user answers yes.
bool confirm(const std::string& question);

// Asks unless --yes was given. `object` is a text such as "branch 'dev' of project 'shop'".
// Errors: kCanceled if the user declines, and kInvalid if there is no terminal.
Status confirm_permanent_deletion(const std::string& object, const std::string& effects = "");
// Returns what the user has confirmed so far.
admin::Confirmation& confirmation();

}  // namespace helium::cli
