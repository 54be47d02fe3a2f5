// Builds a pg_control that belongs to no real cluster. Every stock server of the given version accepts it, and all its
// counters are zero.
// Source: PostgreSQL xlog.c (ReadControlFile), which compares versions, sizes and formats with its own.

#pragma once

#include "common/base/bytes.h"
#include "common/base/result.h"

namespace helium::pg {

// Returns the 8192 bytes of the file with a valid CRC, or kInvalid for an unknown pg_version.
Result<Bytes> blank_control_file(int pg_version);

}  // namespace helium::pg
