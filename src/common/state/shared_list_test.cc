#include "common/state/shared_list.h"

#include <gtest/gtest.h>

#include <array>
#include <random>
#include <utility>

namespace helium::state {
namespace {

TEST(SharedList, CopiesShareOnlyUnchangedElements) {
  SharedList<int> first{1, 2};
  first.share();
  SharedList<int> second = first;
  int& changed = second[1] = 3;
  EXPECT_EQ(&first.at(0), &second.at(0));
  EXPECT_EQ(first.at(1), 2);
  EXPECT_EQ(second.unshared_count(), 1u);
  second = first;
  EXPECT_EQ(&changed, &second.at(1));
  EXPECT_EQ(changed, 2);
}

TEST(SharedList, AChangedElementStillSharesItsOtherParts) {
  struct Element {
    SharedList<int> parts;
    auto& shared_parts() { return parts; }
  };
  SharedList<Element> first{Element{{1, 2}}};
  first.share();
  SharedList<Element> second = first;
  second[0].parts[1] = 3;
  EXPECT_EQ(&first.at(0).parts[0], &second.at(0).parts[0]);
  EXPECT_EQ(first.at(0).parts[1], 2);
  EXPECT_EQ(second.unshared_count(), 2u);
}

TEST(SharedList, BehavesLikeAVector) {
  std::mt19937 random(1);
  std::array<SharedList<int>, 3> lists;
  std::array<std::vector<int>, 3> models;
  for (int step = 0; step < 5000; ++step) {
    const size_t one = random() % 3, other = random() % 3, index = random() % std::max<size_t>(models[one].size(), 1);
    switch (models[one].empty() ? 0 : random() % 6) {
      case 0: lists[one].push_back(step), models[one].push_back(step); break;
      case 1: lists[one][index] = models[one][index] = step; break;
      case 2: lists[one].erase(index), models[one].erase(models[one].begin() + static_cast<int>(index)); break;
      case 3: lists[one] = lists[other], models[one] = models[other]; break;
      case 4: lists[one] = SharedList(lists[other]), models[one] = models[other]; break;
      default: lists[one].share();
    }
    for (size_t i = 0; i < 3; ++i) ASSERT_TRUE(std::ranges::equal(lists[i], models[i])) << "step " << step;
  }
}

}  // namespace
}  // namespace helium::state
