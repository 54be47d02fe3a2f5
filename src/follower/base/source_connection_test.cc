// Goal: a URL reaches no file or socket of the machine, and no error shows its password.
#include <gtest/gtest.h>
#include "follower/base/inspection.h"
#include "follower/base/source_connection.h"

namespace helium::follower {
namespace {

TEST(SourceParameters, RefusesFilesSocketsAndMisplacedPasswords) {
  for (const char* url : {"host=/tmp user=u", "host=a,@b user=u", "host=a, user=u", "user=u", "host=a user=u service=s",
                          "host=a user=u sslkey=/k", "host=a user=u hostaddr=127.0.0.1", "host=a user=u options=-cx=y",
                          "postgresql://u:a@secret@host/d", "postgresql://u:secret/x@host/d", "secret"}) {
    const Result<Parameters> parameters = source_parameters({url});
    ASSERT_FALSE(parameters) << url;
    EXPECT_FALSE(parameters.error().full_text().contains("secret"));
  }
}

TEST(SourceParameters, VerifiesTlsAndFindsThePrimaryByDefault) {
  const Parameters parameters = source_parameters({"postgresql://u@a:1,b:2/d"}).value();
  EXPECT_EQ(parameters.at("sslmode"), "verify-full");
  EXPECT_EQ(parameters.at("target_session_attrs"), "primary");
  EXPECT_EQ(each_host(parameters).at(1).at("port"), "2");
}

TEST(SourceConnection, EveryAddressMustRefuseToProveAShutdown) {
  EXPECT_TRUE(proves_shutdown("a failed: Connection refused Is the server running? b failed: Connection refused"));
  EXPECT_FALSE(proves_shutdown("a failed: Connection refused b failed: FATAL: no pg_hba.conf entry"));
  EXPECT_FALSE(proves_shutdown("could not translate host name"));
}

TEST(SourceHealth, RecognizesNamesThatMatchTheFollower) {
  for (const char* names : {"*", "ANY 1 (a,*)", "2 (a, \"Helium\")"}) EXPECT_TRUE(matches_helium(names)) << names;
  for (const char* names : {"", "FIRST 1 (helium2, a)"}) EXPECT_FALSE(matches_helium(names)) << names;
}

}  // namespace
}  // namespace helium::follower
