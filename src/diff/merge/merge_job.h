// The job "merge": applies the diff from a base to a source to a target, in one transaction (docs/internals/merge.md).

#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/base/result.h"

namespace helium::diff::merge {

// A merge that conflicts or violates a constraint is a result with the outcome "blocked", and not an error.
//
// Errors: kTimeout if other transactions kept their locks, kInvalid, and those of the session and of the files. After
// kUnavailable or kCanceled the merge may have committed, which the job "merges" can tell.
Result<nlohmann::json> run_merge_job(const nlohmann::json& fields);

}  // namespace helium::diff::merge
