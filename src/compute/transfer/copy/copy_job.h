// Runs the jobs of `helium_transfer copy`, which makes schema-only and anonymized copies of a branch.
//
// A job is a JSON object:
//   action          "schema_only", "anonymized", or "columns", which only lists the columns and their masks
//   socket_dir, port, pg_version   The source. For a copy, it must be read-only and trust all local logins.
//   rules           [{"database", "schema", "table", "column", "kind", "argument", "join_group"}]
//   keeps_unlisted  Whether a column without a rule is kept. Otherwise it stops the copy.
//   hash_key        Optional. The key of the pseudonyms. The default is a random one.
//   previous_report Optional. The copy stops if it would reveal a column that this report shows as masked or emptied.
//   work_dir, bin_dir   A directory that must not exist, and PostgreSQL's programs.
//   library_settings    The settings with which the source preloads libraries, by name (postgres_launcher.h).
// A copy leaves a cleanly stopped cluster in WORK_DIR/new. The results are the API's "report" of a copy and its
// response to masking_columns (docs/reference/openapi.yaml).
//
// When run as root, the process irreversibly becomes the user that runs PostgreSQL. It must be single-threaded.

#pragma once

#include <nlohmann/json.hpp>

#include "compute/transfer/copy/copy_session.h"

namespace helium::transfer {

// Errors with the code kCopyRefused are for the tenant. No error quotes a value of a table.
Result<nlohmann::json> run_copy_job(const nlohmann::json& job, CopyProgress& progress);

}  // namespace helium::transfer
