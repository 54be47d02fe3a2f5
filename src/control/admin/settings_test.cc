// Goal: each setting accepts what it prints, and changes only itself. Method: go through the whole table.
#include "control/admin/find_setting.h"

#include <gtest/gtest.h>

namespace helium::admin {
namespace {

TEST(Settings, EachAcceptsItsDefaultAndChangesNoOther) {
  const state::ClusterConfig defaults;
  for (const Setting& setting : all_settings()) {
    state::ClusterConfig config;
    EXPECT_TRUE(setting.set(config, setting.get(defaults))) << setting.name;
    EXPECT_TRUE(config == defaults) << setting.name;
    int changes = 0;
    for (const char* text : {"/some/path", "12345", "123", "4", "3GB", "36h", "10.0.0.0/8,10.1.1.1", "true", "false"}) {
      if (!setting.set(config, text) || config == defaults) continue;
      ++changes;
      state::ClusterConfig copy;
      EXPECT_TRUE(setting.set(copy, setting.get(config)) && copy == config) << setting.name << " " << text;
      for (const Setting& other : all_settings())
        EXPECT_TRUE(&other == &setting || other.get(config) == other.get(defaults))
            << setting.name << " " << other.name;
    }
    EXPECT_GT(changes, 0) << setting.name;
  }
}

}  // namespace
}  // namespace helium::admin
