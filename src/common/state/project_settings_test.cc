// Goal: a project's settings keep their stored keys, including those of a later release.
#include "common/state/project_settings.h"

#include <gtest/gtest.h>

#include "common/base/text/json.h"

namespace helium::state {
namespace {

constexpr const char* kStoredProjectSettings = R"({
  "org_id": "org-a", "history_retention_seconds": 60, "later": 1,
  "default_endpoint_settings": {"pg_settings": {"jit": "off"}, "autoscaling_limit_min_cu": 0.5,
                                "autoscaling_limit_max_cu": 2.0, "suspend_timeout_seconds": -1},
  "settings": {"allowed_ips": {"ips": ["10.0.0.1"], "protected_branches_only": true},
               "quota": {"logical_size_bytes": 5, "later": 2}, "project_keys_copy_protected_branches": false,
               "enable_logical_replication": true, "superuser": false, "point_in_time_access": "all_roles",
               "egress": "none", "pg_settings": {"work_mem": "1MB"}}})";

TEST(ProjectSettings, AChangeKeepsAllOtherFields) {
  ProjectSettings settings = decode_project_settings(kStoredProjectSettings).value();
  EXPECT_EQ(settings.unknown_fields, R"({"later":1,"settings":{"quota":{"later":2}}})");
  settings.pg_settings.clear();
  nlohmann::json expected = parse_json(kStoredProjectSettings);
  expected["settings"]["pg_settings"].clear();
  EXPECT_EQ(encode_project_settings(settings), expected.dump());
  EXPECT_EQ(encode_project_settings(decode_project_settings("").value()), "");
}

TEST(ProjectSettings, TheAllowedAddressesMayApplyOnlyToProtectedBranches) {
  ProjectSettings settings = decode_project_settings(kStoredProjectSettings).value();
  EXPECT_EQ(settings.allowed_ips_of_branch(true).size(), 1u);
  EXPECT_TRUE(settings.allowed_ips_of_branch(false).empty());
  settings.allowed_ips->protected_branches_only = false;
  EXPECT_EQ(settings.allowed_ips_of_branch(false).size(), 1u);
}

TEST(ProjectSettings, AMalformedListOfAddressesIsAnError) {
  EXPECT_FALSE(decode_project_settings(R"({"settings": {"allowed_ips": {"ips": "10.0.0.1"}}})"));
}

}  // namespace
}  // namespace helium::state
