// Checks a user's edit of config.json. It is pure.

#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/base/text/fields.h"

namespace helium::state {

// Checks that a user's text of config.json may replace the stored one. Errors: those of decode_config(), and kInvalid
// for an unknown key, for ports that collide, and for a change that needs a command.
Status check_config_edit(std::string_view stored_text, std::string_view edited_text);

}  // namespace helium::state
