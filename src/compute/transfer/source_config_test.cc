// Goal: the notes list what is not imported, and reveal no secrets.

#include "compute/transfer/source_config.h"

#include <gtest/gtest.h>

namespace helium::transfer {
namespace {

TEST(SourceConfig, NotesNameRulesSettingsAndSlotsWithoutSecrets) {
  const SourceConfig config{
      {{"pg_hba.conf", "# secret\nhost  all ann 10.0.0.0/8 ldap ldapbindpasswd=\"a secret\"\n"},
       {"postgresql.conf", "#port = 1\nshared_preload_libraries = 'old'  # secret\nprimary_conninfo = "
                           "'password=secret'\n"},
       {"postgresql.auto.conf", "shared_preload_libraries = 'pg_cron'\n"}},
      {"standby\x1b"}};
  std::string text;
  for (const std::string& note : notes_on_config(config)) text += note + "\n";
  for (const char* notes_text : {"'host all ann 10.0.0.0/8 ldap'", "primary_conninfo", "= 'pg_cron'", "standby?"})
    EXPECT_TRUE(text.contains(notes_text)) << notes_text << " in " << text;
  for (const char* unsaid : {"secret", "'old'", "port,"}) EXPECT_FALSE(text.contains(unsaid)) << unsaid;
}

}  // namespace
}  // namespace helium::transfer
