// Decompression of PostgreSQL's pglz format, which is used for TOAST values and for full-page images with
// wal_compression = pglz.
//
// A control byte describes the next eight items, least significant bit first. A 0 bit means one literal byte. A 1 bit
// means a copy from earlier output, encoded in two bytes. The low nibble of the first byte is length - 3. The offset is
// the high nibble of the first byte << 8 | the second byte. If the length is 18, a third byte follows and is added to
// it. A copy may overlap the bytes that it writes.
//
// The function is pure. Source: PostgreSQL 15 pg_lzcompress.c, which describes the format.

#pragma once

#include "common/base/bytes.h"

namespace helium::pg {

// Decompresses untrusted `input` into `output`. Returns false if the input is malformed or does not produce exactly
// output.size() bytes.
bool pglz_decompress(ByteView input, MutableByteView output);

}  // namespace helium::pg
