#include "control/core/endpoints/library_settings.h"

#include <gtest/gtest.h>

namespace helium::control {
namespace {

TEST(LibrarySettings, OnlyTheSettingsOfPreloadedLibrariesAreSelected) {
  const std::map<std::string, std::string> wanted{
      {"shared_preload_libraries", R"(pg_cron, "$libdir/PgAudit.so",fsync)"},
      {"dynamic_library_path", "/opt/lib:$libdir"},
      {"cron.database_name", "shop"},
      {"pgaudit.log", "ddl"}};
  std::map<std::string, std::string> all = wanted;
  all.insert({{"app.key", "secret"},
              {"auto_explain.log_analyze", "on"},
              {"cronies.key", "secret"},
              {"fsync", "on"},
              {"archive_command", "true"}});
  EXPECT_EQ(select_library_settings(all), wanted);
  EXPECT_TRUE(select_library_settings({{"cron.database_name", "shop"}}).empty());
}

}  // namespace
}  // namespace helium::control
