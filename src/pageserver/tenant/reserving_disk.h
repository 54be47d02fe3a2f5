// A Disk that leaves free space for the safekeepers and the control plane (node/daemons/disk_reserve.h).
//
// A file stops growing with kNoSpace, as on a full disk, when it would use that space. The first 256 kB of each file
// are exempt, so that indexes can still be written and branches can still be created and deleted. Thread safety is that
// of Disk.

#pragma once

#include "common/io/disk.h"

namespace helium::pageserver {

std::shared_ptr<Disk> reserving_disk(std::shared_ptr<Disk> disk, uint64_t reserve_bytes);

}  // namespace helium::pageserver
