// Goal: settings that PostgreSQL rejects are reported with its own message before anything starts, and valid settings
// pass.
// Method: the tests run stock PostgreSQL in a temporary directory.

#include "compute/agent/postgres/settings_trial.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "common/base/testing/source_dir.h"
#include "compute/agent/postgres/postgres_process.h"
#include "common/pg/system_postgres.h"

namespace helium::agent {
namespace {

const std::string kPostgres = pg::system_postgres().bin_dir + "/postgres";

SettingsInput with_settings(std::map<std::string, std::string> user) {
  SettingsInput input;
  input.pg_version = pg::system_postgres().version;
  input.user = std::move(user);
  input.pg_address = {"127.0.0.1", 55432};
  return input;
}

class SettingsTrial : public testing::Test {
 protected:
  void SetUp() override {
    if (pg::system_postgres().version == 0) GTEST_SKIP() << "no PostgreSQL server is installed";
    ASSERT_TRUE(library_);
    before_ = std::filesystem::current_path();
    char dir[] = "/tmp/helium-settings-XXXXXX";
    ASSERT_NE(::mkdtemp(dir), nullptr);
    dir_ = dir;
    std::filesystem::permissions(dir_, std::filesystem::perms{0755});
    std::filesystem::create_directory(dir_ / "run");
    std::filesystem::current_path(dir_ / "run");
    become_subreaper();
  }
  void TearDown() override {
    if (dir_.empty()) return;
    EXPECT_TRUE(std::filesystem::is_empty(dir_ / "run"));
    EXPECT_LT(::waitpid(-1, nullptr, WNOHANG), 0) << "the trial must leave no child process behind";
    std::filesystem::current_path(before_);
    std::filesystem::remove_all(dir_);
  }
  std::filesystem::path before_, dir_;
  const Fd library_{::open(build_path("bin/libhelium_vfs.so").c_str(), O_RDONLY | O_CLOEXEC)};
};

TEST_F(SettingsTrial, SettingsThatPostgresAcceptsPass) {
  const Status tried = try_settings(
      kPostgres, library_, with_settings({{"work_mem", "7MB"}, {"application_name", "it's \\ here"}, {"my.own", "x"}}));
  EXPECT_TRUE(tried) << tried.error().message;
  EXPECT_TRUE(try_settings(kPostgres, library_, with_settings({})));
}

// A wrapper script runs postgres in another directory, so that try_settings() never sees postmaster.pid. The same can
// happen on a busy machine, if postgres exits between two polls.
TEST_F(SettingsTrial, APostgresThatExitsBetweenTwoPollsPasses) {
  const std::filesystem::path program = dir_ / "postgres", unseen = dir_ / "unseen";
  std::filesystem::create_directory(unseen);
  std::filesystem::permissions(unseen, std::filesystem::perms::all);
  std::ofstream(program) << "#!/bin/sh\ncp -rp $2/. " << unseen / "data" << "\nexec " << kPostgres << " \"$@\" -D "
                         << unseen / "data";
  std::filesystem::permissions(program, std::filesystem::perms{0755});
  const Status tried = try_settings(program, library_, with_settings({}));
  EXPECT_TRUE(tried) << tried.error().message;
}

TEST_F(SettingsTrial, RejectedSettingsAreReportedWithThePostgresMessage) {
  for (const auto& [name, value] : std::map<std::string, std::string>{{"shared_buffers", "lots"},
                                                                      {"no_such_setting", "1"},
                                                                      {"max_connections", "-5"},
                                                                      {"log_min_messages", "loud"}}) {
    const Status tried = try_settings(kPostgres, library_, with_settings({{name, value}}));
    ASSERT_FALSE(tried) << name;
    EXPECT_EQ(tried.error().code, ErrorCode::kInvalid);
    EXPECT_NE(tried.error().message.find(name), std::string::npos) << tried.error().message;
    EXPECT_EQ(tried.error().message.find('\n'), std::string::npos) << tried.error().message;
    EXPECT_EQ(tried.error().message.find("settings_trial"), std::string::npos) << tried.error().message;
  }
}

TEST_F(SettingsTrial, WhatAlterSystemSetIsTriedAsWell) {
  SettingsInput input = with_settings({});
  input.saved = {{"work_mem", "lots"}};
  const Status tried = try_settings(kPostgres, library_, input);
  ASSERT_FALSE(tried);
  EXPECT_NE(tried.error().message.find("work_mem"), std::string::npos) << tried.error().message;
}

// All of these settings pass the configuration file's own validation.
TEST_F(SettingsTrial, FailuresAfterReadingTheConfigurationAreFoundToo) {
  struct Case {
    const char *name, *value, *message;
  };
  for (const Case& each : {Case{"shared_preload_libraries", "nosuch", "\"nosuch\""}, Case{"ssl", "on", "certificate"},
                           Case{"shared_buffers", "900GB", "shared memory"},
                           Case{"superuser_reserved_connections", "100", "superuser_reserved_connections"}}) {
    const Status tried = try_settings(kPostgres, library_, with_settings({{each.name, each.value}}));
    ASSERT_FALSE(tried) << each.name;
    EXPECT_EQ(tried.error().code, ErrorCode::kInvalid);
    EXPECT_NE(tried.error().message.find(each.message), std::string::npos) << tried.error().message;
    EXPECT_EQ(tried.error().message.find('\n'), std::string::npos) << tried.error().message;
  }
}

TEST_F(SettingsTrial, AProgramThatIsNotThereIsAnError) {
  EXPECT_FALSE(try_settings("/nowhere/postgres", library_, with_settings({})));
}

}  // namespace
}  // namespace helium::agent
