// The script of `helium diff --sql`, which turns state A into state B (docs/reference/schema-diff.md).
//
// If the diff file has the document "repair", the result is the *repair script* of `helium undo --sql`. It is meant for
// a database that has gone on since state A, so it checks what it overwrites, and it sets no sequence back.

#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/file/diff_file.h"
#include "diff/schema/migration.h"

namespace helium::diff::schema {

// Passes the script to `write` in pieces, and returns the schema changes that it cannot make. If there are any, the
// script begins with a statement that fails. Memory use does not depend on the number of rows.
// Errors: those of the reader and of `write`, and kCanceled.
Result<std::vector<Problem>> write_sql_script(const DiffReader& reader,
                                              const std::function<Status(std::string_view)>& write);

// The job {"job": "sql", "diff_file": PATH, "output": PATH}. It returns {"bytes": N, "unsupported": [{"object",
// "message"}]}. The output file appears only when it is complete.
Result<nlohmann::json> run_sql_job(const nlohmann::json& job);

}  // namespace helium::diff::schema
