// Formats the tree of branches as text. Does no I/O.

#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"

namespace helium::admin {

struct TreeEntry {
  std::string name;
  TimelineId id;
  std::optional<TimelineId> ancestor_id;
  Lsn ancestor_lsn;  // Valid only if ancestor_id is set.
  bool is_unfinished = false;
  bool is_archived = false;
};

// Formats one line per timeline, with children below their ancestor in the given order:
//   (L) main [de20…]
//   (L) ┣━ @0/16F9A00: dev [b3b8…]
//   (L) ┃  ┗━ @0/1700000: trial [77aa…]
//   (L) ┗━ @0/16FA000: fix [1c2d…]
// An unfinished timeline is marked at the end of its line. An entry whose ancestor is not in the list is shown as a
// root.
std::string format_timeline_tree(const std::vector<TreeEntry>& entries);

}  // namespace helium::admin
