// The table of the settings that `helium config` reads and changes. Each is also an option of `helium init`.
// The table's functions only parse and format, except that paths are made absolute.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/state/config.h"
#include <cstdint>
#include "common/base/result.h"

namespace helium::state {

// What must happen before a changed setting takes effect.
enum class Effect { kImmediate, kApiRestart, kProxyRestart, kEndpointRestart, kPageserverRestart, kClusterRestart };

struct Setting {
  std::string name;
  Effect effect;
  // Returns the value in a form that `set` accepts. It is empty if the setting has no value of its own.
  std::function<std::string(const ClusterConfig&)> get;
  // Returns kInvalid for a malformed value.
  std::function<Status(ClusterConfig&, const std::string&)> set;
  std::string description{};  // For a switch, it says what "true" does, as in "Write the password ...".
};

const std::vector<Setting>& all_settings();

// Checks that a user's text of config.json may replace the stored one. Errors: those of decode_config(), and kInvalid
// for an unknown key, for ports that collide, and for a change that needs a command.
Status check_config_edit(std::string_view stored_text, std::string_view edited_text);

}  // namespace helium::state
