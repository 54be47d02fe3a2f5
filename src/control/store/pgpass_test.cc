#include "control/store/pgpass.h"

#include <gtest/gtest.h>

namespace helium::state {
namespace {

TEST(Pgpass, AdminLineComesFirstAndOtherLinesArePreserved) {
  const HostPort endpoint{"127.0.0.1", 5543};
  const std::string others = "# mine\n*:*:*:*:x\n127.0.0.1:55432:*:cloud_admin:y";
  const std::string text = with_admin_password("127.0.0.1:5543:*:cloud_admin:old\n" + others, endpoint, "a:b\\");
  EXPECT_EQ(text, "127.0.0.1:5543:*:cloud_admin:a\\:b\\\\\n# 127.0.0.1:5543:*:cloud_admin:old\n" + others + "\n");
  EXPECT_EQ(with_admin_password(text, endpoint, "a:b\\"), text);
  EXPECT_EQ(without_admin_password(text, endpoint, "old"), text);
  EXPECT_EQ(without_admin_password(text, endpoint, "a:b\\"), text.substr(text.find('#')));
}

}  // namespace
}  // namespace helium::state
