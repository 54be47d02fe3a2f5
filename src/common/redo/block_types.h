// Lists every kind of block that redo changes for the built-in resource managers, so that a test can report which kinds
// a run did not cover. A kind is a record type plus a block id. The names match the counters of the redo oracle
// (oracle/oracle.h): "BTREE/SPLIT_L" for block 0, and "BTREE/SPLIT_L blk 1" for other blocks.
//
// The list omits XLOG's images and blocks that are always logged as images (HASH/SPLIT_PAGE, GIN/SPLIT except for the
// child, GIN/VACUUM_PAGE).
// Source: PostgreSQL 15 *xlog.h; 18.6 heapam_xlog.h.

#pragma once

#include <string>
#include <vector>

namespace helium::redo {

std::vector<std::string> native_block_types(int pg_version);

}  // namespace helium::redo
