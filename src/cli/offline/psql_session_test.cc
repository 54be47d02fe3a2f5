// Goal: the database and the user are found wherever psql's command line allows them.

#include "cli/offline/psql_session.h"

#include <gtest/gtest.h>

namespace helium::cli {
namespace {

TEST(PsqlSession, TheDatabaseIsFoundInEveryNotation) {
  using Words = std::vector<std::string>;
  for (const Words& arguments :
       {Words{"psql", "-d", "shop"}, Words{"psql", "-XAtdshop"}, Words{"psql", "--dbname=shop"},
        Words{"psql", "--db", "shop"}, Words{"psql", "shop", "-Xc", "-d other"},
        Words{"psql", "--csv", "--command", "other", "shop"}})
    EXPECT_EQ(parse_psql_target(arguments).database, "shop") << arguments[1];
  EXPECT_EQ(parse_psql_target({"psql", "-c", "SELECT 1"}).database, "");
  EXPECT_EQ(parse_psql_target({"psql", "-U", "cloud_admin", "-Uann"}).user, "ann");
}

}  // namespace
}  // namespace helium::cli
