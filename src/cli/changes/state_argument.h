// Parses the arguments that name a state, such as "main", "main@10 minutes ago" and "main@0/16F9A00".
#pragma once

#include "cli/changes/diff_text.h"
#include "cli/projects/lookup.h"

namespace helium::cli {

// Returns {"lsn": ...} or {"timestamp": ...} for the API, or an empty object for "now". Does no I/O.
Result<json> parse_moment(const std::string& text);
// Returns "branch_id" with the result of parse_moment(). The name is that of a branch or a snapshot, and the default
// branch if it is empty. A name that itself contains "@" is tried first.
Result<json> parse_state(const ProjectClient& project, const std::string& text);

}  // namespace helium::cli
