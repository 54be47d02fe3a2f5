// The job "diff" of helium_diff, which compares state A with state B and writes the diff file. docs/internals/diff.md
// lists the fields of the job and of its result.

#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/base/result.h"

namespace helium::diff::rows {

// It is a JobFunction (diff/base/job.h). It sets SQLITE_TMPDIR if that is not set, so call it while there is one
// thread.
Result<nlohmann::json> run_diff_job(const nlohmann::json& job);

}  // namespace helium::diff::rows
