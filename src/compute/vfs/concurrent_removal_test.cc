// Goal: storage may drop a relation before PostgreSQL removes its files, and a base backup may have them open.
//   Neither causes an error, but a block that storage has really lost still does.
// Method: the directory that plays storage loses a relation at a chosen moment.

#include <errno.h>
#include <gtest/gtest.h>

#include "compute/vfs/shared/arena.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

TEST_F(Preload, AnUnloggedRelationThatStorageHasJustDroppedHasNoFiles) {
  Program p = program();
  dropped_ = 200;
  gate_.close();
  p.send("cut base/5/200 0");
  gate_.wait_for_waiter();  // The sizes are known, and the init fork's pages have been requested.
  for (const char* file : {"200", "200_init"}) fs::remove(root_ + "/remote/base/5/" + file);
  gate_.open();
  EXPECT_EQ(p.receive(), errno_response(ENOENT));
  EXPECT_EQ(p("ls base/5"), "100 100_vm 300 PG_VERSION");
}

TEST_F(Preload, AnInitForkThatStorageHasLostIsAnError) {
  dropped_ = 200;
  EXPECT_EQ(program()("open base/5/200 r"), errno_response(EIO));
}

TEST_F(Preload, TheTruncationOfADroppedRelationIsNotCanceled) {
  Program p = program();
  EXPECT_EQ(p("cancel 1 0 1"), "0");
  gate_.close();
  p.send("cut base/5/200 0");
  EXPECT_FALSE(p.has_responded(std::chrono::milliseconds(500)));
  gate_.open();
  EXPECT_EQ(p.receive(), "0");
}

TEST_F(Preload, ABaseBackupFindsTheEndOfARemovedFile) {
  Program backup = program();
  const std::string fd = open_in(backup, "base/5/100", "r");
  EXPECT_EQ(program()("unlink base/5/100"), "0");
  EXPECT_EQ(backup("read " + fd + " 1"), errno_response(EIO));
  EXPECT_EQ(backup("event BasebackupRead"), "0");
  EXPECT_EQ(backup("read " + fd + " 1"), "0");
}

TEST_F(Preload, ABaseBackupTakesAMissingBlockForDroppedOnlyOnceTheFileIsTruncated) {
  Program backup = program();
  const std::string fd = open_in(backup, "base/5/100", "r");
  EXPECT_EQ(backup("event BaseBackupRead"), "0");
  dropped_ = 100;
  backup.send("read " + fd + " 1");
  EXPECT_FALSE(backup.has_responded(std::chrono::milliseconds(200)));
  EXPECT_EQ(program()("cut base/5/100 0"), "0");
  EXPECT_EQ(backup.receive(), "0");
}

}  // namespace
}  // namespace helium::vfs
