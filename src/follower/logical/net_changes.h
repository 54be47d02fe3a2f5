// Combines the changes of one table, so that each row is written once. It is pure.

#pragma once

#include <span>
#include <vector>
#include "follower/logical/pgoutput.h"

namespace helium::follower::logical {

// The effect of several changes on one row. It points into those changes.
struct NetChange {
  const Tuple* before = nullptr;  // It has the key of the existing row, and is null for a new row.
  bool is_deleted = false;
  std::vector<const Field*> after{};
};

// `key` has the positions of the columns that identify a row. Several rows may have the same key only if they are
// equal. All tuples must have the same size, and no unchanged field in the key.
std::vector<NetChange> combine_changes(std::span<const RowChange> changes, const std::vector<size_t>& key);

}  // namespace helium::follower::logical
