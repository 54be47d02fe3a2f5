// Tests that versions are found in the documented places, and that the error for a missing version lists the installed
// ones.

#include "common/io/pg_distribution.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <fstream>

namespace helium {
namespace {

namespace fs = std::filesystem;

class PgDistribution : public testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/helium-distribution-XXXXXX";
    ASSERT_NE(::mkdtemp(name), nullptr);
    dir_ = name;
  }
  void TearDown() override { fs::remove_all(dir_); }

  void install(const std::string& name, fs::perms mode = fs::perms::owner_all) {
    fs::create_directories(dir_ / name / "bin");
    std::ofstream(dir_ / name / "bin" / "postgres") << "#!";
    fs::permissions(dir_ / name / "bin" / "postgres", mode);
  }
  std::string refusal(int version) {
    const auto found = find_pg_bin_dir(dir_, version);
    EXPECT_FALSE(found);
    return found ? "" : found.error().full_text();
  }

  fs::path dir_;
};

TEST_F(PgDistribution, FindsDirectoriesAndLinksWithAndWithoutTheVPrefix) {
  install("v14");
  install("16");
  install("elsewhere");
  fs::create_directory_symlink(dir_ / "elsewhere", dir_ / "v17");
  EXPECT_EQ(installed_pg_versions(dir_), (std::vector<int>{14, 16, 17}));
  EXPECT_EQ(*find_pg_bin_dir(dir_, 14), dir_ / "v14" / "bin");
  EXPECT_EQ(*find_pg_bin_dir(dir_, 16), dir_ / "16" / "bin");
  EXPECT_EQ(*find_pg_bin_dir(dir_, 17), dir_ / "v17" / "bin");
  install("v16");
  EXPECT_EQ(*find_pg_bin_dir(dir_, 16), dir_ / "v16" / "bin");
}

TEST_F(PgDistribution, TheErrorForAMissingVersionListsTheInstalledOnes) {
  install("v14");
  install("v18");
  const std::string message = refusal(17);
  EXPECT_NE(message.find("there is no PostgreSQL 17 in '" + dir_.string() + "' (found: 14, 18)"), std::string::npos)
      << message;
  EXPECT_EQ(find_pg_bin_dir(dir_, 17).error().code, ErrorCode::kNotFound);
  fs::remove_all(dir_ / "v14");
  fs::remove_all(dir_ / "v18");
  EXPECT_NE(refusal(17).find("(found: none)"), std::string::npos);
}

TEST_F(PgDistribution, ANonExecutableFileIsIgnored) {
  install("v15", fs::perms::owner_read);
  EXPECT_TRUE(installed_pg_versions(dir_).empty());
}

TEST_F(PgDistribution, UnsupportedVersionsAreRefusedEvenIfInstalled) {
  install("v13");
  install("v19");
  EXPECT_TRUE(installed_pg_versions(dir_).empty());
  for (const int version : {-1, 0, 9, 13, 19}) {
    EXPECT_NE(refusal(version).find("is not supported (supported versions: 14 to 18)"), std::string::npos) << version;
    EXPECT_EQ(find_pg_bin_dir(dir_, version).error().code, ErrorCode::kInvalid);
  }
}

}  // namespace
}  // namespace helium
