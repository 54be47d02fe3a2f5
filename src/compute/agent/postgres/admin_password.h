// Sets the password of cloud_admin to the cluster's password, unless the role already has one. A primary does this when
// authentication is on.
// Errors: those of PostgreSQL. Threads: any thread may call it. It blocks.

#pragma once

#include "compute/agent/endpoint_spec.h"

namespace helium::agent {

Status set_admin_password(const HostPort& postgres);

}  // namespace helium::agent
