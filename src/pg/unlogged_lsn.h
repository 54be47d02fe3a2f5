// pg_control's unloggedLSN: the counter that pages of unlogged GiST indexes take their LSNs from. WAL does not have it, so it
// goes with those pages. Pure; in control_file.cc. Source: PostgreSQL 14 to 18 xlog.c (GetFakeLSNForUnloggedRel).

#pragma once

#include "pg/control_file.h"

namespace helium::pg {

Lsn unlogged_lsn(const ControlFile& control);
Bytes encode_with_unlogged_lsn(const ControlFile& control, int pg_version, Lsn lsn);

}  // namespace helium::pg
