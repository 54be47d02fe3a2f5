#include <gtest/gtest.h>

#include <fstream>

#include "common/auth/test_keys.h"
#include "common/io/durable_file.h"

namespace helium::auth {
namespace {

void expect_all_take_all(const TestKeys& keys) {
  std::vector<Credentials> all;
  for (const auto& file : std::filesystem::directory_iterator(keys.dir / "holders"))
    all.push_back(decode_credentials(read_text_file(file).value()).value());
  for (const Credentials& server : all) {
    for (const Credentials& client : all) EXPECT_TRUE(check_token(server.trust, client.token));
  }
}

TEST(Keyring, AnInterruptedRotationLocksNoProcessOut) {
  struct Killed {};
  const TestKeys keys;
  keys.authenticate_as({Role::kSafekeeper, 1});
  const std::string first = own_client_token().token;
  for (int writes = 1;; ++writes) {
    SCOPED_TRACE(writes);
    ASSERT_TRUE(keys.open().issue("launched meanwhile", {Role::kPageserver, 1}));
    expect_all_take_all(keys);
    try {
      Keyring keyring = keys.open();
      keyring.after_write = [left = writes]() mutable {
        if (--left == 0) throw Killed();
      };
      ASSERT_TRUE(keyring.use_signing_key(keyring.add_signing_key().value()) && keyring.end_rotation());
      EXPECT_GT(writes, 10);
      break;
    } catch (const Killed&) {
      expect_all_take_all(keys);
    }
  }
  EXPECT_FALSE(authenticate(first, {}));
  EXPECT_EQ(own_claims(), (Claims{Role::kSafekeeper, 1}));
}

TEST(Keyring, StartNumbersExceedAllIssuedAndKnownOnes) {
  const TestKeys keys;
  EXPECT_EQ(Keyring::next_start_number(keys.dir, 0).value(), 1u);
  EXPECT_EQ(Keyring::next_start_number(keys.dir, 99).value(), 100u);
  EXPECT_EQ(Keyring::next_start_number(keys.dir, 5).value(), 101u);
}

TEST(Identity, ADamagedOrRemovedFileDoesNotDisableAuthentication) {
  const TestKeys keys;
  keys.authenticate_as({Role::kSafekeeper, 1});
  const std::filesystem::path file = Keyring::credentials_path(keys.dir, "test");
  std::ofstream(file) << "";
  EXPECT_FALSE(load_credentials(file));
  std::filesystem::remove(file);
  EXPECT_FALSE(load_credentials(file));
  EXPECT_FALSE(authenticate("", {}));
  EXPECT_TRUE(authenticate(keys.token({Role::kControl}), {}));
  EXPECT_FALSE(Caller().authorize(Action::kStreamWal));
}

}  // namespace
}  // namespace helium::auth
