// Removes string constants from the statement texts of pg_stat_statements before its file goes into the WAL.
// PostgreSQL keeps the constants of statements such as ALTER ROLE ... PASSWORD, CREATE SUBSCRIPTION and DO. From the
// WAL they would reach the object store and every branch. The functions are pure, and treat their input as untrusted.
//
// The file has a magic number (u32), a version (u32) and a count (u32, or u64 from version 19). Each entry is followed
// by its text and a zero byte, and the totals come last.
// Source: PostgreSQL 14 to 19 pg_stat_statements.c (pgss_shmem_shutdown), scan.l.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/bytes.h"

namespace helium::agent {

inline constexpr std::string_view kStatementsFile = "pg_stat/pg_stat_statements.stat";

// Returns `sql` with '...' in place of its first string constant and everything after it. Where that constant ends
// would depend on the settings of the session that sent it.
std::string cut_at_string_constant(std::string_view sql);

// Returns the file with cut_at_string_constant() applied to each text, or nullopt if it is damaged or has an unknown
// layout.
std::optional<Bytes> cut_statement_texts(ByteView file);

}  // namespace helium::agent
