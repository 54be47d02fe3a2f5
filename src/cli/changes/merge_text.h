// Formats the API's merge requests for a terminal. The functions do no I/O, and return text without a final newline.
// They escape everything that comes from a database or from another user. A missing field throws
// nlohmann::json::exception.
#pragma once

#include <string>
#include "cli/changes/diff_text.h"

namespace helium::cli {

// Returns what the request does, such as "merge 'dev' into 'main'".
std::string describe_merge_request(const json& request);
// Returns the rows that the merge writes, such as "2 inserted, 1 updated, 0 deleted".
std::string format_written_rows(const json& counts);
// Returns the scripts and the outcome of the rehearsal. It is empty if there was no rehearsal.
std::string format_rehearsal(const json& request, bool omits_first_problem);
// Returns the conflict's short id, its row, and the values of the base and of both sides.
std::string format_conflict(const json& request, const json& conflict);

}  // namespace helium::cli
