// *Adoption* makes data that an outside server wrote safe to run in Helium. docs/guides/branches-of-production.md lists
// the changes. admin_role.h is the first step, and this is the second.
//
// Meanwhile the file vfs::kAdoptionHold stops all background workers and TCP clients. StateSaver records the end of the
// adoption in WAL and removes that file. Until then, each start repeats both steps.

#pragma once

#include "compute/agent/endpoint_spec.h"

namespace helium::agent {

// Makes the changes that `spec.adoption` selects. Call it once PostgreSQL accepts connections. It blocks.
// Errors: those of PgConnection. Threads: any.
Status adopt_source_data(const EndpointSpec& spec);

}  // namespace helium::agent
