// Turns errors of storage into errors that mean something to a tenant, without reading their text.
//
// Functions that take a ClusterConfig may block for a few seconds on status requests. Any thread may call them.
#pragma once

#include "control/clients/branch_point.h"
#include "control/core/public_error.h"

namespace helium::control {

// These return a public error that names the unavailable component. The text of `cause` becomes its detail.
Error pageserver_outage(const Error& cause);
Error safekeeper_outage(const Error& cause);

// Finds out whether an outage caused `error`. If the error is retryable and private (hidden from tenants), checks the
// tenant's pageserver and the safekeepers, and returns pageserver_outage() or safekeeper_outage() if one of them is
// unavailable. Otherwise returns `error` unchanged.
Error diagnose_outage(const state::ClusterConfig& config, const TenantId& tenant, Error error);
template <typename T>
Result<T> diagnose_outage(const state::ClusterConfig& config, const TenantId& tenant, Result<T> result) {
  if (!result) return fail(diagnose_outage(config, tenant, std::move(result).error()));
  return result;
}

// Prepares an error of choose_branch_point() or lease_point() for the tenant. An error about the requested LSN or time
// is made public (readable by the tenant). Other errors go through diagnose_outage().
Error branch_point_error(const state::ClusterConfig& config, const TenantId& tenant, Error error);

}  // namespace helium::control
