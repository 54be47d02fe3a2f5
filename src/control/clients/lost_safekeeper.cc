#include "control/clients/lost_safekeeper.h"

#include <algorithm>

namespace helium::clients {
namespace {

bool has_lost_copy(WalCopy::State state) {
  return state == WalCopy::State::kMissing || state == WalCopy::State::kDamaged;
}

bool can_change_all_branches(const StorageHealth& storage, uint64_t lost) {
  return std::ranges::all_of(storage.branches, [&](const BranchHealth& branch) {
    if (!branch.has_wal || !branch.copies.contains(lost)) return true;
    return branch.copies.size() >= kTargetWalCopies && std::ranges::all_of(branch.copies, [&](const auto& copy) {
             return copy.first == lost || copy.second == WalCopy::State::kPresent;
           });
  });
}

}  // namespace

std::optional<uint64_t> find_replaceable_safekeeper(const StorageHealth& storage) {
  for (const BranchHealth& branch : storage.branches) {
    for (const auto& [id, state] : branch.copies) {
      if (branch.has_wal && has_lost_copy(state))
        return can_change_all_branches(storage, id) ? std::optional(id) : std::nullopt;
    }
  }
  return std::nullopt;
}

}  // namespace helium::clients
