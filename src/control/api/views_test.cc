// Goal: the JSON of responses has the fields that Neon's clients expect, and no secret or private error text.

#include "control/api/views.h"

#include <gtest/gtest.h>

namespace helium::api {
namespace {

TEST(OperationView, TheStatusFollowsTheSteps) {
  control::Operation operation{
      .id = "1", .steps = {{control::StepKind::kStart}}, .created_at = 1000, .updated_at = 1250};
  json view = operation_view(operation);
  EXPECT_EQ(view["status"], "running");
  EXPECT_EQ(view["total_duration_ms"], 250);
  for (const char* field : {"error", "branch_id", "endpoint_id"}) EXPECT_FALSE(view.contains(field)) << field;
  operation.has_failed = true;
  EXPECT_EQ(operation_view(operation)["status"], "failed");
  operation.has_failed = false;
  operation.next_step = 1;
  EXPECT_EQ(operation_view(operation)["status"], "finished");
}

TEST(OperationView, ShowsOnlyThePublicTextOfAnError) {
  EXPECT_EQ(operation_view({.error = {kNotAllowed, "a rule", "secret", "Follow it."}})["error"], "a rule. Follow it.");
  EXPECT_EQ(operation_view({.error = {ErrorCode::kIo, "secret", "secret", "Secret."}})["error"],
            "internal server error");
}

TEST(CatalogView, HasNoVerifierOrPassword) {
  const control::Catalog catalog{
      .roles = {{"ann", {.verifier = "secret", .sealed_password = "secret", .created_at = 2000}},
                {"group", {.can_login = false}}},
      .databases = {{"shop", {.owner = "ann"}}}};
  json view = catalog_view({.branch = {.id = "br-a"}}, catalog);
  EXPECT_FALSE(view.dump().contains("secret"));
  EXPECT_EQ(view["roles"][0]["authentication_method"], "password");
  EXPECT_EQ(view["roles"][0]["updated_at"], "1970-01-01T00:00:02.000Z")
      << "updated_at must never be earlier than created_at";
  EXPECT_EQ(view["roles"][1]["authentication_method"], "no_login");
  EXPECT_EQ(view["databases"][0]["owner_name"], "ann");
  EXPECT_EQ(view["databases"][0]["branch_id"], "br-a");
}

TEST(DatabaseView, TheIdDependsOnlyOnTheBranchAndTheName) {
  const auto id = [](const char* branch, const char* name, uint32_t oid) {
    return database_view({.branch = {.id = branch}}, name, {.oid = oid})["id"].get<int64_t>();
  };
  EXPECT_EQ(id("br-a", "shop", 0), id("br-a", "shop", 16384));
  EXPECT_NE(id("br-a", "shop", 0), id("br-b", "shop", 0));
  EXPECT_NE(id("br-a", "shop", 0), id("br-a", "blog", 0));
}

}  // namespace
}  // namespace helium::api
