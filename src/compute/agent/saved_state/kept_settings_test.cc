// Goal: the ALTER SYSTEM settings are discarded only after a server has started without them.

#include "compute/agent/saved_state/kept_settings.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/io/durable_file.h"

namespace helium::compute {
namespace {

namespace fs = std::filesystem;

class KeptSettingsTest : public testing::Test {
 protected:
  KeptSettingsTest() {
    char name[] = "/tmp/helium-kept-XXXXXX";
    folder_ = ::mkdtemp(name);
  }
  ~KeptSettingsTest() override { fs::remove_all(folder_); }
  void set(const char* text) { ASSERT_TRUE(write_durable(folder_ / kKeptFile, as_bytes(text))); }
  std::string present() {
    const Result<KeptSettings> kept = load_kept_settings(folder_);
    return kept && !kept->settings.empty() ? kept->settings.front().value : "";
  }
  fs::path folder_;
};

TEST_F(KeptSettingsTest, ComeBackUnlessTheyAreRefused) {
  EXPECT_TRUE(bring_kept_back(folder_)) << "there are none";
  set("work_mem = '77MB'\n");
  ASSERT_TRUE(set_kept_aside(folder_));
  EXPECT_EQ(present(), "");
  // The compute exited before the server was ready. The next start restores the file.
  ASSERT_TRUE(bring_kept_back(folder_));
  EXPECT_EQ(present(), "77MB");
  ASSERT_TRUE(set_kept_aside(folder_));
  ASSERT_TRUE(refuse_kept(folder_));
  ASSERT_TRUE(bring_kept_back(folder_));
  EXPECT_EQ(present(), "");
  EXPECT_TRUE(fs::exists(folder_ / kRefusedFile));
}

TEST_F(KeptSettingsTest, NeverTakeThePlaceOfLaterOnes) {
  set("work_mem = '77MB'\n");
  ASSERT_TRUE(set_kept_aside(folder_));
  set("work_mem = '78MB'\n");
  ASSERT_TRUE(bring_kept_back(folder_));
  EXPECT_EQ(present(), "78MB");
}

}  // namespace
}  // namespace helium::compute
