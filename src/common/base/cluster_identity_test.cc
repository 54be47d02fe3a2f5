// Tests that processes of two clusters reject each other with an error that names both, and that a process without a
// cluster identity is compatible with every cluster.

#include "common/base/cluster_identity.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>

namespace helium {
namespace {

const ClusterIdentity kHere{"00112233445566778899aabbccddeeff", "/one/.helium"};
const ClusterIdentity kThere{"ffeeddccbbaa99887766554433221100", "/two/.helium"};

TEST(ClusterIdentity, TwoClustersRefuseEachOtherAndBothAreNamed) {
  const Status status = check_same_cluster(kHere, kThere, "this pageserver");
  ASSERT_FALSE(status);
  EXPECT_EQ(status.error().code, ErrorCode::kInvalid);
  for (const char* word : {"this pageserver", "00112233445566778899aabbccddeeff", "'/one/.helium'",
                           "ffeeddccbbaa99887766554433221100", "'/two/.helium'"}) {
    EXPECT_NE(status.error().message.find(word), std::string::npos) << status.error().message;
  }
  EXPECT_TRUE(check_same_cluster(kHere, kHere, "x"));
}

TEST(ClusterIdentity, AnUnknownIdentityMatchesEveryCluster) {
  EXPECT_TRUE(check_same_cluster({}, kThere, "x"));
  EXPECT_TRUE(check_same_cluster(kHere, {}, "x"));
  EXPECT_TRUE(check_same_cluster({}, {}, "x"));
}

TEST(ClusterIdentity, ACopiedDirectoryIsAnotherClusterButASecondPathIsNot) {
  std::string pattern = (std::filesystem::temp_directory_path() / "helium identity XXXXXX").string();
  const std::filesystem::path root = mkdtemp(pattern.data());
  std::filesystem::create_directory(root / "original");
  std::filesystem::create_directory(root / "copy");
  std::filesystem::create_directory_symlink(root / "original", root / "link");
  const ClusterIdentity original{kHere.id, root / "original"};
  EXPECT_FALSE(check_same_cluster(original, {kHere.id, root / "copy"}, "x"));
  EXPECT_TRUE(check_same_cluster(original, {kHere.id, root / "link"}, "x"));
  EXPECT_TRUE(check_same_cluster(original, {kHere.id, root / "not there"}, "x"));
  std::filesystem::remove_all(root);
}

TEST(ClusterIdentity, ANodeRefusesOnlyACopyOfItsDirectoryWhateverPathThePeerNames) {
  std::string pattern = (std::filesystem::temp_directory_path() / "helium identity XXXXXX").string();
  const std::filesystem::path root = mkdtemp(pattern.data());
  for (const char* name : {"original", "copy", "other", "directory", "device"})
    std::filesystem::create_directories(root / name / "keys");
  std::ofstream(root / "original/keys/node") << "first";
  std::ofstream(root / "copy/keys/node") << "first";
  std::ofstream(root / "other/keys/node") << "second";
  std::filesystem::create_directory(root / "directory/keys/node");
  std::filesystem::create_symlink("/dev/zero", root / "device/keys/node");
  const ClusterIdentity original{kHere.id, root / "original"};
  EXPECT_FALSE(check_same_cluster(original, {kHere.id, root / "copy"}, "x"));
  for (const char* name : {"other", "directory", "device"})
    EXPECT_TRUE(check_same_cluster(original, {kHere.id, root / name}, "x")) << name;
  std::filesystem::remove_all(root);
}

TEST(ClusterIdentity, AnyDirectoryNameSurvivesEncoding) {
  for (const std::string dir : {"", "/a/.helium", "/a b/ü\n%41%", "%", "%4", "%zz"}) {
    EXPECT_EQ(decode_dir(encode_dir(dir)), dir);
  }
  EXPECT_EQ(encode_dir("/a b"), "/a%20b");
  EXPECT_EQ(decode_dir("%4"), "%4");
}

}  // namespace
}  // namespace helium
