// With authentication on, a primary gives the cluster's password to a cloud_admin that has none. One that has one keeps it.
//
// The endpoint's folder, which is the current one, remembers the timeline: later starts need no connection for this.
// Errors: PostgreSQL's. Threads: any; it blocks.

#pragma once

#include "compute/endpoint_spec.h"

namespace helium::compute {

bool admin_may_lack_password(const EndpointSpec& spec);
Status give_admin_password(const EndpointSpec& spec);

}  // namespace helium::compute
