// The input of the merge job (docs/internals/merge.md). Parsing is pure.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "common/base/result.h"
#include "diff/merge/row_decision.h"
#include "diff/schema/matching.h"

namespace helium::diff::merge {

struct SourceState {
  std::string branch_id, timeline_id, lsn;
};

struct Scripts {
  std::string before, after;  // They run before and after the rows are written.

  bool operator==(const Scripts&) const = default;
};

struct MergeInput {
  std::string diff_file, report_file;
  std::string reviewed_report_file;  // If this is set, the default choice covers only the conflicts in that report.
  bool is_rehearsal = true;
  bool is_undo = false;
  std::string request_id;
  SourceState source;
  int64_t generation = 1;
  // The newest complete merge from the source's branch that the caller saw in the target. An empty string means that
  // it saw none. If this is absent, the job does not check it.
  std::optional<std::string> expected_previous;
  // Those of the rehearsal. The job does not check one that is absent.
  std::optional<std::string> expected_diff_digest, expected_code_digest;
  std::optional<schema::Fork> fork;               // of the base and the target
  std::optional<Scripts> scripts;                 // If this is absent, the job generates them.
  std::map<std::string, Resolution> resolutions;  // by conflict id
  std::optional<Choice> default_choice;
  std::chrono::milliseconds lock_timeout{};
};

// These may throw the exceptions of nlohmann::json, as a JobFunction may. Errors: kInvalid.
Result<MergeInput> parse_merge_input(const nlohmann::json& job);
std::chrono::milliseconds parse_lock_timeout(const nlohmann::json& job);

}  // namespace helium::diff::merge
