// Names in a data directory that rel.h does not cover, and a way to give a copied data directory its own identity. The
// functions are thread safe, and all except assign_new_identity() are pure.
// Source: PostgreSQL 15 relpath.c, xlog.c (BootStrapXLOG).

#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/pg/files/control_file.h"
#include "common/pg/rel.h"

namespace helium::pg {

// Parses a decimal number as PostgreSQL prints an Oid, with no sign, no leading zeros and at most 32 bits.
std::optional<uint32_t> parse_decimal(std::string_view text);

// Returns a database's directory, such as "global", "base/5" or "pg_tblspc/16400/PG_15_202209061/5". For dbnode 0,
// returns the directory that contains the tablespace's databases.
std::string database_dir(uint32_t spcnode, uint32_t dbnode, int pg_version, uint32_t catalog_version);
// Returns a file name such as "16384_vm.1".
std::string rel_file_name(const RelFile& file);

// Parses the content of PG_VERSION. Returns kInvalid, with a hint, if the version is not supported.
Result<int> parse_version_file(std::string_view text);

// Sets a new system identifier and a new authentication nonce. The identifier consists of the current time in seconds,
// as in PostgreSQL, and random bits.
void assign_new_identity(ControlFile& control);

}  // namespace helium::pg
