// Goal: the rules for the next step of a source, for its findings, and for differences from the installation.
#include <gtest/gtest.h>
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/wire/source/import_batch.h"
#include "control/features/sources/status.h"
#include "common/base/text/json.h"

namespace helium::sources {
namespace {

TEST(Source, NoFollowerRunsAfterACutoverARemovalOrAPause) {
  using enum SourceAction;
  EXPECT_EQ(choose_action({}, true, false, 5), kFollow);
  EXPECT_EQ(choose_action({.is_removed = true}, true, true, 5), kWait);
  EXPECT_EQ(choose_action({.is_paused = true, .is_restored = true}, false, false, 5), kForget);
  EXPECT_EQ(choose_action({.is_paused = true}, false, false, 5), kRemove);
  EXPECT_EQ(choose_action({.order = {.needs_copy = true}, .is_paused = true}, true, false, 5), kStop);
  EXPECT_EQ(choose_action({.order = {.needs_copy = true}, .next_copy_at = 6}, true, false, 5), kStop);
  EXPECT_EQ(choose_action({.order = {.needs_copy = true}, .next_copy_at = 5}, true, false, 5), kCopy);
  EXPECT_EQ(choose_action({.cut_over_at = 1}, true, false, 5), kWatchOldServer);
  EXPECT_EQ(choose_action({.cut_over_at = 1}, true, false, 8 * kDayMs), kForget);
  EXPECT_EQ(choose_action({.cut_over_at = 1, .has_run_after_cutover = true}, true, false, 8 * kDayMs), kWatchOldServer);
}

TEST(Source, LagAndErrorsBecomeFindingsAfterAWhile) {
  Observation seen{.report = {.complete_until = 1000}, .since = 0, .following_at = 1000};
  EXPECT_TRUE(describe_source({}, seen, false, 5000).alerts.empty());
  EXPECT_EQ(describe_source({}, seen, true, 5000).state, "copying");
  EXPECT_EQ(describe_source({}, seen, false, 20'000).alerts.at(0).kind, "source_stopped");
  seen.following_at = 70'000;
  EXPECT_EQ(describe_source({}, seen, false, 70'000).alerts.at(0).kind, "source_lags");
}

TEST(Source, AnOldServerThatCannotBeCheckedIsAFinding) {
  EXPECT_TRUE(describe_source({.cut_over_at = 1}, {}, false, 5).alerts.empty());
  EXPECT_EQ(describe_source({.cut_over_at = 1}, {.old_server_error = "timeout"}, false, 5).alerts.at(0).kind,
            "source_notice");
}

TEST(Source, OtherCollationVersionsAndMissingExtensionsAreRisks) {
  const Installation installed{5, {"plpgsql"}, "catalog 1, x86_64, glibc 2.36, ICU 72"};
  wire::SourceCheck check{
      .minor_version = 5, .extensions = {"plpgsql"}, .collation_versions = {"libc 2.36", "icu 153.120"}};
  compare_with_installation(installed, check);
  EXPECT_TRUE(check.problems.empty());
  check = {.extensions = {"postgis"}, .collation_versions = {"libc 2.3", "libc unknown", "icu 153.14"}};
  compare_with_installation(installed, check);
  ASSERT_EQ(check.problems.size(), 4u);
  EXPECT_TRUE(prevents_following(check.problems[1], {}));
  EXPECT_FALSE(prevents_following(check.problems[1], {.accepted_risks = {"collation_version"}}));
}

TEST(Source, MessagesMatchTheGoldenFiles) {
  const std::filesystem::path dir = source_path("tests/compat");
  const auto golden = parse_json(read_text_file(dir / "source_order_v1.json").value());
  const nlohmann::json encoded = golden.get<wire::SourceOrder>();
  nlohmann::json merged = encoded;
  merged.merge_patch(golden);
  EXPECT_EQ(merged, encoded);
  std::string batch;
  wire::append_import_entry(batch, {wire::ImportEntryKind::kDirectory, "base", {}});
  wire::append_import_entry(batch, {wire::ImportEntryKind::kFile, "PG_VERSION", as_bytes("15\n")});
  EXPECT_EQ(batch, read_text_file(dir / "import_batch_v1.bin").value());
}

}  // namespace
}  // namespace helium::sources
