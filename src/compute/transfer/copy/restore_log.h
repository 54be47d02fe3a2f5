// Reads the table of contents and the error output of pg_restore. The functions are pure.
// Source: PostgreSQL 14 to 19 pg_backup_archiver.c (PrintTOCSummary, warn_or_exit_horribly).

#pragma once

#include <istream>
#include <string>
#include <vector>

namespace helium::transfer {

// Returns false for the lines of `pg_restore --list` that a copy leaves out: schemas and extensions, which already
// exist, and user mappings, which contain passwords.
bool is_restored_entry(std::string_view line);

struct RestoreErrors {
  std::vector<std::string> omitted;  // The entries that failed only because an ordinary role cannot create them.
  std::string failure;               // Describes the first other error. Empty if there is none.
};
// Reads the output of `pg_restore --verbose`. If the tables have rows (`has_rows`), `failure` includes PostgreSQL's
// message only if that is known to quote no value.
RestoreErrors read_restore_errors(std::istream& log, bool has_rows);

}  // namespace helium::transfer
