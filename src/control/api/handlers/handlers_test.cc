// Goal: the handlers accept only the endpoint options, names and schedules that are safe for a tenant to choose.

#include <gmock/gmock.h>

#include "common/state/endpoint.h"
#include "control/api/call.h"
#include "control/api/handlers/schedules.h"
#include "control/api/testing/rejection.h"

namespace helium::api {
namespace {

state::Endpoint with_options(state::Endpoint endpoint, std::string_view options) {
  const ParsedBody body(options);
  read_endpoint_options(body.input(), body["pg_settings"], endpoint);
  return endpoint;
}

TEST(EndpointOptions, SettingsThatNameFilesLibrariesOrCommandsAreNotAccepted) {
  for (const char* name : {"work_mem", "max_connections", "enable_seqscan", "statement_timeout"})
    EXPECT_TRUE(is_api_setting(name)) << name;
  for (const char* name : {"archive_command", "shared_preload_libraries", "hba_file", "primary_conninfo", "include", "",
                           "my.work_mem", "include = 'x'\nwork_mem"})
    EXPECT_FALSE(is_api_setting(name)) << name;
  EXPECT_THAT(rejection_of([] { with_options({}, R"({"pg_settings": {"archive_command": "x"}})"); }),
              testing::StartsWith("400 pg_settings.archive_command cannot be set"));
  EXPECT_THAT(rejection_of([] { with_options({}, R"({"pg_settings": {"work_mem": "1MB\ninclude 'x'"}})"); }),
              testing::StartsWith("400 pg_settings.work_mem "));
}

TEST(EndpointOptions, NewSettingsReplaceThoseOfTheApiButNotThoseOfTheOperator) {
  const state::Endpoint before{.settings = {{"archive_command", "x"}, {"work_mem", "1MB"}}};
  EXPECT_EQ(with_options(before, "{}"), before);
  EXPECT_EQ(with_options(before, R"({"pg_settings": {"jit": "off"}})").settings,
            (std::map<std::string, std::string>{{"archive_command", "x"}, {"jit", "off"}}));
}

TEST(EndpointOptions, TheMinimumComputeSizeNeverExceedsTheMaximum) {
  EXPECT_EQ(with_options({}, R"({"autoscaling_limit_min_cu": 4})").api_settings.max_units, 4);
  EXPECT_EQ(with_options({}, R"({"autoscaling_limit_max_cu": 0.5})").api_settings.min_units, 0.5);
  EXPECT_THAT(
      rejection_of([] { with_options({}, R"({"autoscaling_limit_min_cu": 4, "autoscaling_limit_max_cu": 2})"); }),
      testing::StartsWith("400 autoscaling_limit_max_cu "));
}

TEST(CatalogNames, ReservedAndOverlongNamesAreRejected) {
  const auto read = [](auto* reader, const json& name) {
    return rejection_of([&] { reader(Input(&name, "name"), ""); });
  };
  for (const char* name : {"pg_monitor", "cloud_admin", "public", "none"})
    EXPECT_EQ(read(read_role_name, name), "400 name is reserved. Choose another name.") << name;
  for (const char* name : {"postgres", "template0", "template1"})
    EXPECT_EQ(read(read_database_name, name), "400 name is reserved. Choose another name.") << name;
  EXPECT_EQ(read(read_role_name, std::string(63, 'a')), "accepted");
  EXPECT_THAT(read(read_role_name, std::string(64, 'a')),
              testing::AllOf(testing::StartsWith("400 "), testing::HasSubstr("63")));
}

TEST(ScheduleItems, FieldsAreCheckedAgainstTheFrequency) {
  const control::ScheduleItem item =
      read_schedule_item(ParsedBody(R"({"frequency": "monthly", "day": 31, "hour": 23})").input());
  EXPECT_EQ(item.day, 31);
  EXPECT_EQ(item.hour, 23);
  EXPECT_EQ(item.retention_seconds, 0);
  for (const char* text :
       {R"({})", R"({"frequency": "often"})", R"({"frequency": "weekly", "day": 8})",
        R"({"frequency": "daily", "hour": 24})", R"({"frequency": "daily", "retention_seconds": 60})",
        R"({"frequency": "daily", "retention": 3600})"})
    EXPECT_THAT(rejection_of([&] { read_schedule_item(ParsedBody(text).input()); }), testing::StartsWith("400 "))
        << text;
}

}  // namespace
}  // namespace helium::api
