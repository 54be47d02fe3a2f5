#include "diff/merge_report/merge_report.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <string>
#include <vector>

namespace helium::diff {
namespace {

class MergeReportTest : public testing::Test {
 protected:
  ~MergeReportTest() override { std::filesystem::remove(path_); }

  // Writes conflicts with the numbers from 0, alternately in tables a and b. Every third one is resolved.
  MergeReport write(int count, size_t value_bytes = 0) {
    const auto writer = MergeReportWriter::create(path_).value();
    for (int i = 0; i < count; ++i) {
      EXPECT_TRUE(writer->add_conflict(i % 2 == 0 ? "s.a" : "s.b", "id" + std::to_string(i), i % 3 == 0,
                                       {{"number", i}, {"value", std::string(value_bytes, 'x')}}));
    }
    EXPECT_TRUE(writer->add_equal_change("s.a", {{"number", -1}}));
    EXPECT_TRUE(writer->finish());
    return MergeReport::open(path_).value();
  }

  static std::vector<std::vector<int>> pages(const MergeReport& report, ReportQuery query) {
    std::vector<std::vector<int>> numbers;
    while (true) {
      const ReportPage page = report.conflicts(query).value();
      numbers.emplace_back();
      for (const nlohmann::json& entry : page.items) numbers.back().push_back(entry["number"]);
      if (!page.next) return numbers;
      query.after = *page.next;
    }
  }

  const std::filesystem::path path_ = testing::TempDir() + "merge_report_" + std::to_string(::getpid());
};

using Pages = std::vector<std::vector<int>>;

TEST_F(MergeReportTest, PagesHaveEachSelectedConflictOnce) {
  const MergeReport report = write(6);
  EXPECT_EQ(pages(report, {.limit = 3}), (Pages{{0, 1, 2}, {3, 4, 5}}));
  EXPECT_EQ(pages(report, {.limit = 2, .table = "s.b"}), (Pages{{1, 3}, {5}}));
  EXPECT_EQ(pages(report, {.table = "s.a", .only_unresolved = true}), (Pages{{2, 4}}));
  EXPECT_EQ(report.equal_changes({}).value().items.size(), 1u);
}

TEST_F(MergeReportTest, APageIsLimitedInBytesButIsNeverEmpty) {
  EXPECT_EQ(pages(write(2, MergeReport::kMaxPageBytes), {}), (Pages{{0}, {1}}));
}

TEST_F(MergeReportTest, FindsAConflictById) {
  const MergeReport report = write(3);
  EXPECT_EQ(report.find_conflict("id2").value().value()["number"], 2);
  EXPECT_FALSE(report.find_conflict("id3").value().has_value());
}

TEST_F(MergeReportTest, AnUnfinishedReportLeavesNoFile) {
  ASSERT_TRUE(MergeReportWriter::create(path_));
  EXPECT_FALSE(std::filesystem::exists(path_.string() + ".tmp"));
  EXPECT_FALSE(MergeReport::open(path_));
}

}  // namespace
}  // namespace helium::diff
