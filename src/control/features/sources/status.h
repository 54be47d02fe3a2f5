// Describes a source for the API and for findings. Does no I/O.

#pragma once

#include "control/features/sources/records.h"

namespace helium::sources {

struct SourceStatus {
  // "copying", "connecting", "following", "paused", "needs_copy", "removing" or "cut_over".
  std::string state{};
  std::string error{};
  std::optional<double> lag_seconds{};          // Unknown until the branch has caught up once.
  std::vector<wire::SourceProblem> problems{};  // Without accepted risks.
  std::vector<SourceAlert> alerts{};
};

SourceStatus describe_source(const Source& source, const Observation& seen, bool has_open_operation,
                             state::UnixMillis now);

}  // namespace helium::sources
