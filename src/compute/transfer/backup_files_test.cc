#include "compute/transfer/backup_files.h"

#include <gtest/gtest.h>

namespace helium::transfer {
namespace {

TEST(BackupFiles, DataFilesAreNeededAndConfigurationIsNot) {
  for (const char* path :
       {"PG_VERSION", "base/5/1259.1", "pg_wal", "pg_wal/0000000200000000000000A1", "pg_wal/00000002.history",
        "pg_tblspc/16400/PG_15_202209061/5/16401", "pg_logical/replorigin_checkpoint", "pg_twophase/000002E0"})
    EXPECT_TRUE(is_needed(path)) << path;
  for (const char* path :
       {"", "postgresql.auto.conf", "standby.signal", "postmaster.pid", "pg_replslot/a/state", "pg_wal/shadow",
        "pg_wal/0000000100000000000000A1.partial", "base/pgsql_tmp/x", "pg_tblspc/16400.location", "basement"})
    EXPECT_FALSE(is_needed(path)) << path;
}

TEST(BackupFiles, NoMemberLeadsOutside) {
  EXPECT_EQ(*member_path("./base/5/"), "base/5");
  EXPECT_EQ(*member_path("./"), "");
  for (const char* name : {"/", "/etc/passwd", ".//etc", "..", "base/../../x", "./../x"})
    EXPECT_FALSE(member_path(name)) << name;
}

TEST(BackupFiles, TarNamesMapToTheirDestinations) {
  EXPECT_EQ(tar_destination("base.tar.zst"), "");
  EXPECT_EQ(tar_destination("pg_wal.tar"), "pg_wal/");
  EXPECT_EQ(tar_destination("16400.tar.gz"), "pg_tblspc/16400/");
  for (const char* name : {"base", "base.tar.sha256", "../1.tar"}) EXPECT_FALSE(tar_destination(name)) << name;
}

TEST(BackupFiles, ALabelNamesTheStartOfAFullBackup) {
  const std::string label =
      "START WAL LOCATION: 1/2000028 (file 000000010000000100000002)\nCHECKPOINT LOCATION: 1/2000060\n";
  EXPECT_EQ(*parse_backup_label(label), Lsn(0x102000028));
  EXPECT_FALSE(parse_backup_label(label + "INCREMENTAL FROM LSN: 0/6000028\n"));
  EXPECT_FALSE(parse_backup_label(""));
}

TEST(BackupFiles, LocationsMayHaveAnyCharacter) {
  EXPECT_EQ(*parse_tablespace_map("1 /a b\r\n2 /c\\\nd\\\\\n"), (Locations{{1, "/a b"}, {2, "/c\nd\\"}}));
  for (const char* text : {"1 /cut", "x /a\n", "1\n"}) EXPECT_FALSE(parse_tablespace_map(text)) << text;
}

}  // namespace
}  // namespace helium::transfer
