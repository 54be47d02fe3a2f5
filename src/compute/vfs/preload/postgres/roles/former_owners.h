// Takes from a role what it got as a member of helium_owner, in the statement that ends its membership.
//
// Attributes such as SUPERUSER are not inherited, so the agent gives them to each member (agent/postgres/owner_role.h).
// REVOKE would leave them, and with them the access to all data.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 utility.h, cmdtaglist.h.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster.
void watch_for_former_owners();

}  // namespace helium::vfs
