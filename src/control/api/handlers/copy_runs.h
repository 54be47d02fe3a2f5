// What the first run of a copy and its later runs have in common. Call the functions within Call::submit(), after the
// new timeline was appended to the project. They throw to reject the request.

#pragma once

#include "control/api/call.h"
#include "control/features/copies/copy_records.h"

namespace helium::api {

// Stages the roles and databases of a copy. Its PostgreSQL has no passwords, so its first primary sets them. The roles
// that `in_use` has keep their passwords. The others get new ones by the rule for the children of protected branches.
void stage_catalog_of_copy(Call& call, const control::Catalog& source, const control::Catalog& in_use = {});
// Resets the record for the run that `operation` makes, and stages it with the run's rules.
void stage_run(Call& call, const control::Operation& operation, control::CopyRecord record,
               const std::vector<control::MaskingRule>& rules);

}  // namespace helium::api
