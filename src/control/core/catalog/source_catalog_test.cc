// Goal: the control plane knows which states need an adoption, and which roles and databases an adoption leaves.

#include "control/core/catalog/source_catalog.h"

#include <gtest/gtest.h>

#include "common/wire/source/adopted_roles.h"

namespace helium::control {
namespace {

TEST(SourceCatalog, OwnersCanLogInUnderNamesThatAreNotReserved) {
  const wire::SourceCatalog source{{{"root", 10, false, true}, {"cloud_admin", 20000}, {"staff", 20001}},
                                   {{"postgres", 5, "root"}, {"shop", 20002, "cloud_admin"}}};
  const Catalog catalog = predict_adopted_catalog(source, {.roles = {{"root", {.verifier = "v"}}, {"gone", {}}}}, 1);
  EXPECT_EQ(catalog.roles.size(), 3u);
  EXPECT_EQ(catalog.roles.at("root"), (Role{.verifier = "v", .oid = wire::kSuccessorOid}));
  EXPECT_TRUE(catalog.roles.at("source_cloud_admin").can_login);
  EXPECT_FALSE(catalog.roles.at("staff").can_login);
  EXPECT_EQ(catalog.databases.at("shop").owner, "source_cloud_admin");
  EXPECT_FALSE(catalog.databases.contains("postgres"));
  EXPECT_TRUE(predict_adopted_catalog({source.roles, {source.databases[0]}}, {}, 1).databases.contains("postgres"));
  EXPECT_EQ(predict_adopted_catalog(source, catalog, 2), catalog);
}

TEST(SourceCatalog, OnlyStatesBeforeTheFirstPrimaryNeedAnAdoption) {
  const Adoption pending{.is_pending = true, .is_cutover = true};
  EXPECT_TRUE(inherit_adoption(pending, 0x999, false).is_pending);
  const Adoption done =
      merge_catalog({.adoption = pending}, R"({"lsn": "0/100", "roles": [], "databases": []})", 1)->adoption;
  EXPECT_FALSE(inherit_adoption(done, 0x100, false).is_pending);
  EXPECT_TRUE(inherit_adoption(inherit_adoption(done, 0x200, false), 0xF8, false).is_pending);
  EXPECT_FALSE(inherit_adoption(done, 0xF8, false).is_cutover);
  EXPECT_TRUE(inherit_adoption(done, 0xF8, true).is_cutover);
}

}  // namespace
}  // namespace helium::control
