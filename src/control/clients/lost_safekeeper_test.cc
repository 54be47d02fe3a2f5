// Goal: a safekeeper is replaced automatically only if it has lost data and all the others are healthy.

#include "control/clients/lost_safekeeper.h"

#include <gtest/gtest.h>

namespace helium::clients {
namespace {

using enum WalCopy::State;

std::optional<uint64_t> replaceable_in(const std::vector<std::vector<WalCopy::State>>& branches) {
  StorageHealth storage;
  for (const auto& states : branches) {
    BranchHealth& branch = storage.branches.emplace_back();
    branch.has_wal = true;
    for (size_t i = 0; i < states.size(); ++i) branch.copies[i + 1] = states[i];
  }
  return find_replaceable_safekeeper(storage);
}

TEST(LostSafekeeper, OneLostOrDamagedCopyIsEnough) {
  EXPECT_EQ(replaceable_in({{kPresent, kPresent, kPresent}, {kPresent, kMissing, kPresent}}), 2u);
  EXPECT_EQ(replaceable_in({{kPresent, kPresent, kDamaged}}), 3u);
}

TEST(LostSafekeeper, OneThatIsDownOrStartingIsNotReplaced) {
  EXPECT_FALSE(replaceable_in({{kUnreachable, kPresent, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kNotReady, kPresent, kPresent}}));
}

TEST(LostSafekeeper, ASecondFaultOnAnyBranchIsLeftToTheOperator) {
  EXPECT_FALSE(replaceable_in({{kMissing, kMissing, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kMissing, kUnreachable, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kMissing, kPresent, kPresent}, {kPresent, kDamaged, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kMissing}}));
}

}  // namespace
}  // namespace helium::clients
