// Goal: startup removes only the files of unfinished creations and deletions. A missing file is reported by name and is
// never recreated.
// Method: files are moved away and back between runs, and the disk fails at each step of a creation.

#include "safekeeper/safekeeper.h"

#include <gtest/gtest.h>

#include <fstream>
#include <set>

#include "common/io/durable_file.h"
#include "safekeeper/test_support.h"

namespace helium::safekeeper {
namespace {

namespace fs = std::filesystem;

// Wraps the real disk. The first `changes` modifying operations succeed, and all later ones fail.
class FailingDisk : public Disk {
 public:
  explicit FailingDisk(int changes) : changes_left_(changes) {}
  bool has_failed() const { return changes_left_ < 0; }

  Result<std::unique_ptr<WritableFile>> create_file(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->create_file(path);
  }
  Status rename(const fs::path& from, const fs::path& to) override {
    HELIUM_TRY(step());
    return real_disk()->rename(from, to);
  }
  Status remove_file(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->remove_file(path);
  }
  Status remove_tree(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->remove_tree(path);
  }
  Status make_dir(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->make_dir(path);
  }
  Status make_dirs(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->make_dirs(path);
  }
  Status sync_dir(const fs::path& path) override {
    HELIUM_TRY(step());
    return real_disk()->sync_dir(path);
  }

 private:
  Status step() {
    if (changes_left_ > 0) {
      --changes_left_;
      return {};
    }
    changes_left_ = -1;
    return fail(ErrorCode::kIo, "the power is out");
  }
  int changes_left_;
};

class Starting : public ::testing::Test {
 protected:
  Starting() {
    control_.safekeeper_id = 1;
    control_.id = {random_id<TenantId>(), random_id<TimelineId>()};
    control_.pg_version = test::kPgVersion;
    control_.system_id = test::kSystemId;
    control_.acceptor.membership.generation = 1;
    control_.acceptor.membership.members = {{1, "127.0.0.1", 1, 2}};
    control_.acceptor.start_lsn = control_.acceptor.commit_lsn = test::kStart;
    control_.flushed_lsn = control_.verify_lsn = control_.local_start_lsn = test::kStart;
  }
  Result<std::unique_ptr<Safekeeper>> open(std::shared_ptr<Disk> disk = real_disk()) {
    return Safekeeper::open({.id = 1, .datadir = temp_.path(), .environment = {.disk = std::move(disk)}});
  }
  fs::path dir() const { return temp_.path() / to_string(control_.id.tenant) / to_string(control_.id.timeline); }
  std::set<std::string> all_files() const {
    std::set<std::string> all;
    for (const auto& entry : fs::recursive_directory_iterator(temp_.path())) all.insert(entry.path().string());
    return all;
  }

  test::TempDir temp_;
  ControlFile control_;
};

TEST_F(Starting, MissingControlFileIsReportedAndWalIsNotRemoved) {
  {
    auto safekeeper = *open();
    ASSERT_TRUE(safekeeper->create_timeline(control_));
    auto timeline = *safekeeper->timeline(control_.id);
    ASSERT_TRUE(timeline->wal().ensure_open());  // Creates the first segment.
  }
  const fs::path control = dir() / kControlFileName, away = temp_.path() / "away";
  fs::rename(control, away);
  const auto before = all_files();
  {
    auto safekeeper = *open();
    EXPECT_EQ(all_files(), before);
    const auto found = safekeeper->timeline(control_.id);
    ASSERT_FALSE(found);
    EXPECT_NE(found.error().message.find(control.string()), std::string::npos) << found.error().message;
    EXPECT_FALSE(safekeeper->create_timeline(control_))
        << "the control file must never be recreated, because this member may have voted";
    EXPECT_EQ(all_files(), before);
    ControlFile other = control_;
    other.id.timeline = random_id<TimelineId>();
    EXPECT_TRUE(safekeeper->create_timeline(other)) << "other timelines keep working";
  }
  fs::rename(away, control);
  auto safekeeper = *open();
  EXPECT_TRUE(safekeeper->timeline(control_.id));
}

TEST_F(Starting, MissingIdFileIsReported) {
  ASSERT_TRUE((*open())->create_timeline(control_));
  fs::remove(temp_.path() / "safekeeper.id");
  const auto opened = open();
  ASSERT_FALSE(opened);
  EXPECT_NE(opened.error().message.find("safekeeper.id"), std::string::npos) << opened.error().message;
}

TEST_F(Starting, InterruptedCreationIsUndoneOrComplete) {
  bool was_whole = false;
  for (int changes = 0; !was_whole; ++changes) {
    ASSERT_LT(changes, 100);
    ASSERT_TRUE(open());  // Creates the id file.
    const auto disk = std::make_shared<FailingDisk>(changes);
    bool acknowledged = false;
    if (auto safekeeper = open(disk)) acknowledged = (*safekeeper)->create_timeline(control_).has_value();
    was_whole = !disk->has_failed();
    auto again = open();
    ASSERT_TRUE(again) << again.error().message;
    const auto found = (*again)->timeline(control_.id);
    EXPECT_TRUE(found || !acknowledged) << changes;
    if (!found) {
      EXPECT_EQ(found.error().code, ErrorCode::kNotFound) << changes << ": " << found.error().message;
      EXPECT_FALSE(fs::exists(dir())) << changes;
    }
    for (const auto& entry : fs::recursive_directory_iterator(temp_.path()))
      EXPECT_NE(entry.path().extension(), ".creating") << changes;
    EXPECT_TRUE((*again)->create_timeline(control_)) << changes;
    again->reset();
    fs::remove_all(dir().parent_path());
  }
}

}  // namespace
}  // namespace helium::safekeeper
