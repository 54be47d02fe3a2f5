// With authentication on, a primary gives the cluster's password to a cloud_admin that has none. One that has one keeps it.
// Errors: PostgreSQL's. Threads: any; it blocks.

#pragma once

#include "compute/endpoint_spec.h"

namespace helium::compute {

Status give_admin_password(const HostPort& postgres);

}  // namespace helium::compute
