// Access to unloggedLSN in pg_control, the counter from which the pages of unlogged GiST indexes take their LSNs. The
// counter is not in the WAL, so it must be saved together with those pages. The functions are pure and are implemented
// in control_file.cc.
// Source: PostgreSQL 14 to 18 xlog.c (GetFakeLSNForUnloggedRel).

#pragma once

#include "common/pg/files/control_file.h"

namespace helium::pg {

Lsn unlogged_lsn(const ControlFile& control);
// Like ControlFile::encode(), but with unloggedLSN set to `lsn`.
Bytes encode_with_unlogged_lsn(const ControlFile& control, int pg_version, Lsn lsn);

}  // namespace helium::pg
