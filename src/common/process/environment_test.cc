// Goal: a variable reaches a program that tenants can reach only if a list names it.

#include "common/process/environment.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <map>
#include <optional>

namespace helium::process {
namespace {

using testing::Contains;
using testing::Not;
using testing::StartsWith;

class EnvironmentTest : public testing::Test {
 protected:
  ~EnvironmentTest() override {
    for (const auto& [name, value] : before_)
      value ? ::setenv(name.c_str(), value->c_str(), 1) : ::unsetenv(name.c_str());
  }
  void set(const char* name, const char* value) {
    const char* const old = std::getenv(name);
    before_.emplace(name, old != nullptr ? std::optional<std::string>(old) : std::nullopt);
    ::setenv(name, value, 1);
  }

 private:
  std::map<std::string, std::optional<std::string>> before_;
};

TEST_F(EnvironmentTest, UnlistedVariablesAreNotInherited) {
  for (const char* name : {"GITHUB_TOKEN", "AWS_SECRET_ACCESS_KEY", "HELIUM_API_KEY", "HELIUM_LOG_", "PGDATA", "HOME",
                           "LD_PRELOAD", "LC_TIME", "PATH"})
    set(name, "secret");
  for (const auto& environment : {postgres_environment(), restricted_environment()}) {
    EXPECT_THAT(environment, Not(Contains(testing::HasSubstr("secret"))));
    EXPECT_THAT(environment, Contains(StartsWith("PATH=/usr/")));
  }
}

TEST_F(EnvironmentTest, HeliumsOwnVariablesDoNotReachPostgres) {
  set("HELIUM_LOG", "info");
  set("HELIUM_PROXY_THREADS", "2");
  set("SSL_CERT_FILE", "/ca.pem");
  EXPECT_THAT(postgres_environment(), testing::IsSupersetOf({"SSL_CERT_FILE=/ca.pem", "LC_ALL=C.UTF-8"}));
  EXPECT_THAT(postgres_environment(), Not(Contains(StartsWith("HELIUM_"))));
  EXPECT_THAT(restricted_environment(), testing::IsSupersetOf({"SSL_CERT_FILE=/ca.pem", "HELIUM_LOG=info"}));
  EXPECT_THAT(restricted_environment(), Not(Contains("HELIUM_PROXY_THREADS=2")));
  EXPECT_THAT(restricted_environment({"HELIUM_PROXY_"}), Contains("HELIUM_PROXY_THREADS=2"));
}

TEST_F(EnvironmentTest, TheHangTimeoutReachesTheAgentThatWatchesPostgres) {
  set("HELIUM_HANG_TIMEOUT_SECONDS", "0");
  set("TMPDIR", "/private");
  EXPECT_THAT(restricted_environment(), Contains("HELIUM_HANG_TIMEOUT_SECONDS=0"));
  EXPECT_THAT(sandbox_environment(), Contains("HELIUM_HANG_TIMEOUT_SECONDS=0"));
  EXPECT_THAT(sandbox_environment(), testing::Each(StartsWith("HELIUM_")));
}

TEST_F(EnvironmentTest, TheOperatorCanPassMoreButCannotReplaceWhatHeliumSets) {
  set("HELIUM_PASS_VARIABLES", "PROJ_DATA,LD_PRELOAD,LC_ALL");
  for (const char* name : {"PROJ_DATA", "PROJ", "DATA", "LD_PRELOAD", "LC_ALL"}) set(name, "x");
  const std::vector<std::string> environment = postgres_environment({"LD_PRELOAD=ours"});
  EXPECT_THAT(environment, testing::IsSupersetOf({"LD_PRELOAD=ours", "LC_ALL=C.UTF-8"}));
  EXPECT_THAT(environment, Contains(testing::EndsWith("=x")).Times(1));
  EXPECT_THAT(environment, Contains("PROJ_DATA=x"));
  // The agent needs the list too, because it starts PostgreSQL.
  EXPECT_THAT(restricted_environment(), Contains("PROJ_DATA=x"));
  EXPECT_THAT(restricted_environment(), Contains(StartsWith("HELIUM_PASS_VARIABLES=")));
}

}  // namespace
}  // namespace helium::process
