#include "control/api/call_context.h"

namespace helium::api {

json stored_settings(const state::Project& project) { return parse_body(project.settings); }

}  // namespace helium::api
