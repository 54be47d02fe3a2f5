// Keeps a merge from running as a superuser. Its scripts, and the functions that its rows call, come from the author of
// the source branch (docs/decisions/0074-untrusted-authors.md).

#pragma once

#include "diff/base/session.h"
#include "diff/merge/locks.h"

namespace helium::diff::merge {

// If the session's role is a superuser, makes it and all other superusers of the tenant ordinary roles until the
// current transaction ends. No other session sees the change. The role keeps the rights of the roles that are not its
// members. COMMIT fails if the transaction has changed who can use a superuser. The server must be one of Helium's
// (compute/vfs/preload/postgres/demotion.h).
//
// Errors: kInvalid if the role could still control the server, kTimeout, and those of Session. After an error, the
// caller must roll the transaction back.
Status give_up_superuser(Session& session, Deadline deadline);

}  // namespace helium::diff::merge
