// Tests that count_while() agrees with a linear count for every size and every partition point.

#include "pageserver/layer/format/count_while.h"

#include <gtest/gtest.h>

namespace helium {
namespace {

TEST(CountWhile, FindsEveryPartitionPoint) {
  for (size_t count = 0; count <= 20; ++count) {
    for (size_t border = 0; border <= count; ++border) {
      SCOPED_TRACE(testing::Message() << count << " indices, border at " << border);
      EXPECT_EQ(count_while(count, [&](size_t i) { return i < border; }), border);
    }
  }
}

}  // namespace
}  // namespace helium
