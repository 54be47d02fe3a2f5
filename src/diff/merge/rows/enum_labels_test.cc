#include "diff/merge/rows/enum_labels.h"

#include <gtest/gtest.h>

namespace helium::diff::merge {
namespace {

TEST(EnumLabels, SwappedLabelsAreRenamedOnce) {
  const schema::RenamedLabels labels{{{"a", "b"}, {"b", "a"}}};
  EXPECT_EQ(rename_labels("a", labels), "b");
  EXPECT_EQ(rename_labels("ab", labels), "ab");
  EXPECT_EQ(rename_labels({}, labels), Value());
}

TEST(EnumLabels, ArraysAreQuotedAsPostgresqlQuotesThem) {
  const schema::RenamedLabels labels{{{"a", "x \"y"}, {"p,q", "r"}, {"NULL", "s"}, {"t", "null"}}, /*is_array=*/true};
  EXPECT_EQ(rename_labels(R"([0:1][1:3]={{a,"p,q",NULL},{"NULL",t,"\\"}})", labels),
            R"([0:1][1:3]={{"x \"y",r,NULL},{s,"null","\\"}})");
}

}  // namespace
}  // namespace helium::diff::merge
