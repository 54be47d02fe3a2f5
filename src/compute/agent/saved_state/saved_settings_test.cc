// Goal: the ALTER SYSTEM settings are discarded only after a server has started without them.

#include "compute/agent/saved_state/saved_settings.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/io/durable_file.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

class SavedSettingsTest : public testing::Test {
 protected:
  SavedSettingsTest() {
    char name[] = "/tmp/helium-kept-XXXXXX";
    dir_ = ::mkdtemp(name);
  }
  ~SavedSettingsTest() override { fs::remove_all(dir_); }
  void set(const char* text) { ASSERT_TRUE(write_durable(dir_ / kSavedSettingsFile, as_bytes(text))); }
  std::string present() {
    const Result<SavedSettings> saved = load_saved_settings(dir_);
    return saved && !saved->settings.empty() ? saved->settings.front().value : "";
  }
  fs::path dir_;
};

TEST_F(SavedSettingsTest, AreRestoredUnlessTheyWereRejected) {
  EXPECT_TRUE(restore_saved_settings(dir_)) << "restoring must succeed when no settings were saved";
  set("work_mem = '77MB'\n");
  ASSERT_TRUE(disable_saved_settings(dir_));
  EXPECT_EQ(present(), "");
  // The compute exited before the server was ready. The next start restores the file.
  ASSERT_TRUE(restore_saved_settings(dir_));
  EXPECT_EQ(present(), "77MB");
  ASSERT_TRUE(disable_saved_settings(dir_));
  ASSERT_TRUE(reject_saved_settings(dir_));
  ASSERT_TRUE(restore_saved_settings(dir_));
  EXPECT_EQ(present(), "");
  EXPECT_TRUE(fs::exists(dir_ / kRejectedSettingsFile));
}

TEST_F(SavedSettingsTest, NeverReplaceNewerOnes) {
  set("work_mem = '77MB'\n");
  ASSERT_TRUE(disable_saved_settings(dir_));
  set("work_mem = '78MB'\n");
  ASSERT_TRUE(restore_saved_settings(dir_));
  EXPECT_EQ(present(), "78MB");
}

}  // namespace
}  // namespace helium::agent
