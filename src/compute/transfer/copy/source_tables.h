// Reads the tables, columns and foreign keys of a database from its catalog. The queries run no code of a tenant.
// Source: the system catalogs of PostgreSQL 14 to 19.

#pragma once

#include "compute/transfer/copy/copy_session.h"
#include "compute/transfer/copy/masking_plan.h"

namespace helium::transfer {

// An SQL condition on the pg_namespace row `n`: the schema is copied. Helium's own records of merges are not.
inline constexpr const char* kIsCopiedSchema = "n.nspname !~ '^(pg_|(information_schema|helium)$)'";

// Returns the names of the databases that are copied, oldest first.
Result<std::vector<std::string>> list_copied_databases(CopySession& source);

// `source` is a superuser's session in the database `name`.
Result<SourceDatabase> read_source_tables(CopySession& source, const std::string& name);

}  // namespace helium::transfer
