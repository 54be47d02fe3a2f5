// Handlers for masking rules, and for schema-only and anonymized branches. control/features/copies has the steps.
#pragma once

#include "control/api/call.h"

namespace helium::api {

Routes copy_routes();

// Submits the operation of a request to create a branch with `init_source: "schema-only"`.
void submit_schema_only_branch(Call& call);

}  // namespace helium::api
