// Lets a superuser's session give up its rights for the rest of one transaction. A merge does this before it runs SQL
// that the author of a branch wrote (docs/decisions/0074-untrusted-authors.md).
//
// The client clears rolsuper in pg_authid, which other sessions never see. It could not set it again, and the code that
// COMMIT runs, such as a deferred trigger, must not see it set. So the client's statement names the SQL that restores
// the roles, and this file runs it as a superuser after all other work of the transaction:
//
//   /* helium: before commit: UPDATE pg_authid SET rolsuper = true WHERE … */ UPDATE pg_authid SET rolsuper = false …
//
// It is a comment and not a setting, because only the client can choose the text of its statement. The setting
// is_superuser is off afterwards, which tells the client that the request was understood.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 xact.c, xact.h, miscinit.c, variable.c.

#pragma once

namespace helium::vfs {

// Call this before a superuser's statement changes pg_authid. It raises PostgreSQL's ERROR if the server is too old.
void prepare_for_demotion();

}  // namespace helium::vfs
