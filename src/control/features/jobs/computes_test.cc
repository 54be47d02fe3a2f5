// Goal: a job logs in as the database's owner by default, and never as a role that the catalog does not list.
#include "control/features/jobs/computes.h"

#include <gtest/gtest.h>

#include "common/state/error_codes.h"

namespace helium::jobs {
namespace {

TEST(Login, TheDefaultIsTheOwnerOfTheOldestDatabaseOrElseTheOldestRole) {
  const control::Catalog catalog{
      .roles = {{"app", {.oid = 3}}, {"first", {.oid = 2}}, {"group", {.can_login = false, .oid = 1}}},
      .databases = {{"a", {.owner = "group", .oid = 8}}, {"b", {.owner = "app", .oid = 7}}}};
  const auto chosen = [&](Login requested) {
    const Result<Login> login = choose_login(catalog, std::move(requested));
    return login ? login->role + "@" + login->database : std::to_string(static_cast<int>(login.error().code));
  };
  EXPECT_EQ(chosen({}), "app@b");
  EXPECT_EQ(chosen({"a", ""}), "first@a");
  EXPECT_EQ(chosen({"postgres", "app"}), "app@postgres");
  EXPECT_EQ(chosen({"c", ""}), "404");
  EXPECT_EQ(chosen({"", "group"}), "400");
  EXPECT_EQ(chosen({"", "cloud_admin"}), "400");
  EXPECT_EQ(choose_login({}, {}).error().code, kNotAllowed);
}

}  // namespace
}  // namespace helium::jobs
