// Goal: the stored copy of the roles follows PostgreSQL, and records the LSN at which each verifier was first observed.

#include "control/core/catalog/catalog.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "control/core/catalog/schema_dump.h"

namespace helium::control {
namespace {

Catalog with_verifier_seen(const Catalog& known, const char* lsn, const char* verifier) {
  constexpr const char* kResponse = R"({{"lsn": "{}", "databases": [],
      "roles": [{{"name": "ann", "oid": 7, "can_login": true, "verifier": "{}"}}]}})";
  return merge_catalog(known, fmt::format(kResponse, lsn, verifier), 1000).value();
}

TEST(SchemaDump, OptionsAreRemovedWhateverTheirValuesContain) {
  EXPECT_EQ(without_foreign_options("A OPTIONS (\n  \"a')\" 'it''s\n);',\n  b '\"'\n);\nB (c) OPTIONS (\n  d 'e'\n);"),
            "A OPTIONS (...);\nB (c) OPTIONS (...);");
  EXPECT_EQ(without_foreign_options("A OPTIONS (\n  a 'unfinished"), "A OPTIONS (...");
}

TEST(Catalog, AStoredPasswordIsDroppedWhenPostgresHasAnotherVerifier) {
  const Catalog first =
      with_verifier_seen({.roles = {{"ann", {.verifier = "a", .sealed_password = "p"}}}}, "0/10", "a");
  EXPECT_EQ(first.roles.at("ann").sealed_password, "p");
  EXPECT_EQ(first.roles.at("ann").verifier_lsn, 0x10u);
  EXPECT_EQ(with_verifier_seen(first, "0/20", "a"), first);
  for (const char* verifier : {"b", ""}) {
    EXPECT_EQ(with_verifier_seen(first, "0/30", verifier).roles.at("ann"),
              (Role{.verifier = verifier, .updated_at = 1000, .oid = 7, .verifier_lsn = 0x30, .is_set_by_sql = true}));
  }
}

TEST(Catalog, ARestoredBranchKeepsItsPasswordUnlessSqlChangedItLaterOnTheSource) {
  const Role own{.verifier = "a", .updated_at = 2};
  EXPECT_TRUE(keeps_password(own, {.verifier = "b", .updated_at = 3}));
  EXPECT_TRUE(keeps_password(own, {.verifier = "b", .updated_at = 1, .is_set_by_sql = true}));
  EXPECT_FALSE(keeps_password(own, {.verifier = "b", .updated_at = 3, .is_set_by_sql = true}));
  EXPECT_FALSE(keeps_password({.updated_at = 2}, {.verifier = "b"}));
}

}  // namespace
}  // namespace helium::control
