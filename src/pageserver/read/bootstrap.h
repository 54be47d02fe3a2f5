// Builds the bootstrap: the data that a compute needs before it can start at an LSN and cannot load on demand.
//
// The bootstrap takes a few KiB. It contains the control file as a template, the checkpoint counters at that LSN,
// PG_VERSION files, relation maps, the database directories, and the list of SLRU segments. Two-phase and auxiliary
// files are requested separately, because users can create any number of them in any size.
//
// The functions return kInvalid if the LSN is not a retained record end, and kCorrupt for an invalid cursor. They are
// thread safe.

#pragma once

#include "pageserver/tenant/timeline.h"
#include "common/wire/page_service.h"

namespace helium::pageserver {

// Builds the bootstrap at `lsn`, which must not exceed timeline.readable_lsn(). The caller sets request_id.
Result<wire::BootstrapReply> build_bootstrap(const Timeline& timeline, Lsn lsn);

// build_bootstrap_files() returns two-phase and auxiliary files, starting at `cursor`, until their size reaches
// `target_bytes`. It returns at least one file if any remain.
inline constexpr size_t kFilesReplyBytes = size_t{16} << 20;
Result<wire::BootstrapFilesReply> build_bootstrap_files(const Timeline& timeline, Lsn lsn, ByteView cursor,
                                                        size_t target_bytes = kFilesReplyBytes);

}  // namespace helium::pageserver
