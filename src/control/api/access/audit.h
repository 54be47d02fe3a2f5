// Writes the audit entries of API requests.
//
// The entry of a request that submits an operation is committed together with the operation. Other changes are recorded
// after they succeed. If control.db cannot be written, an entry goes to the daemon's log instead.
#pragma once

#include "control/api/call_context.h"
#include "control/features/people/audit_log.h"

namespace helium::api {

// Describes the request: its caller, route, path parameters and Call::audit_details.
people::AuditEntry audit_entry(const CallContext& call, const char* kind);
// Adds the entry of a planned operation to the next commit.
void stage_audit_entry(CallContext& call, const control::Operation& operation);
// Records a request that has succeeded, if it changed something without an operation.
void audit_change(const CallContext& call, const Route& route);
// Records the request if `error` refuses it (status 401 or 403). The number of such entries per minute is limited, and
// the next entry says how many were left out.
void audit_refusal(const CallContext& call, const Error& error);

}  // namespace helium::api
