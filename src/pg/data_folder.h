// Names in a data directory, beside those that rel.h reads; and what makes a copy of one another cluster.
// Source: PostgreSQL 15 relpath.c, xlog.c (BootStrapXLOG). Pure but for give_new_identity; any thread.

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "pg/control_file.h"
#include "pg/rel.h"

namespace helium::pg {

// A decimal number as PostgreSQL prints an Oid: no sign, no leading zeros, at most 32 bits.
std::optional<uint32_t> parse_decimal(std::string_view text);

// "global", "base/5", or "pg_tblspc/16400/PG_15_202209061/5"; for dbnode 0 the folder of the tablespace's databases.
std::string database_folder(uint32_t spcnode, uint32_t dbnode, int pg_version, uint32_t catalog_version);
// "16384_vm.1"
std::string rel_file_name(const RelFile& file);

// Of the text of PG_VERSION. Errors: kInvalid: no version of ours; says what to do.
Result<int> parse_version_file(std::string_view text);

// A system identifier (seconds, as PostgreSQL's, and random bits) and an authentication nonce of its own.
void give_new_identity(ControlFile& control);

}  // namespace helium::pg
