// Reads the catalog of a database as an ordinary role, on PostgreSQL 14 to 19.

#pragma once

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/schema/catalog.h"

namespace helium::diff::schema {

// Reads all objects that users have created, except for temporary ones, the members of extensions, and the schema
// "helium". The session must have its fixed settings. Call this in a transaction, so that the catalog is consistent.
// Errors: those of the session, and kCorrupt if the server's response makes no sense.
Result<Catalog> read_catalog(Session& session);

}  // namespace helium::diff::schema
