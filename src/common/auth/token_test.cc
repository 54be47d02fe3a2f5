#include <gtest/gtest.h>

#include "common/auth/credentials.h"
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"

namespace helium::auth {
namespace {

const TenantTimelineId kOwnTimeline{{{1}}, {{2}}};
const Claims kSeventhStart{Role::kCompute, 7, kOwnTimeline};

std::string released(const std::string& name) { return read_text_file(source_path("tests/compat/" + name)).value(); }

// The golden files were generated independently of this code, with the key from the first example in RFC 8032.
TEST(Token, TheReleasedFileFormatsAreUnchanged) {
  const KeyringState keyring = decode_keyring(released("keyring_v1")).value();
  const Credentials credentials = decode_credentials(released("credentials_v1")).value();
  EXPECT_EQ(keyring.signer.public_key().id(), "d75a980182b10ab7");
  EXPECT_EQ(keyring.admin_password, "two words");
  EXPECT_EQ(credentials.token, sign_token(keyring.signer, kSeventhStart));
  EXPECT_EQ(check_token(credentials.trust, credentials.token), kSeventhStart);
  EXPECT_EQ(encode_keyring(keyring), released("keyring_v1"));
  EXPECT_EQ(encode_credentials(credentials), released("credentials_v1"));
  EXPECT_FALSE(decode_keyring(released("credentials_v1")));
}

TEST(Token, ATruncatedOrModifiedTokenIsRejected) {
  const auto each_damage = [](const std::string& good, const auto& is_taken) {
    ASSERT_TRUE(is_taken(good));
    for (size_t at = 0; at < good.size(); ++at) {
      EXPECT_FALSE(is_taken(good.substr(0, at))) << at;
      for (int bit = 0; bit < 8; ++bit) {
        std::string bad = good;
        bad[at] ^= static_cast<char>(1 << bit);
        EXPECT_FALSE(is_taken(bad)) << at << " " << bit;
      }
    }
  };
  const Credentials good = decode_credentials(released("credentials_v1") + "the rest of a longer one").value();
  each_damage(good.token, [&](const std::string& token) { return check_token(good.trust, token).has_value(); });
  each_damage(encode_credentials(good), [](const std::string& text) { return decode_credentials(text).has_value(); });
}

TEST(Token, ReplicaTokensAreCheckedByTheListAndOthersByTheKey) {
  const SecretKey key{{1}}, later{{2}};
  const std::string replica = sign_token(key, {Role::kReplica, 1, kOwnTimeline}),
                    compute = sign_token(key, kSeventhStart);
  EXPECT_FALSE(check_token({.keys = {key.public_key()}}, replica));
  const Trust rotated{{later.public_key()}, {{"a", token_digest(replica)}, {"b", token_digest(compute)}}};
  EXPECT_TRUE(check_token(rotated, replica));
  EXPECT_FALSE(check_token(rotated, compute));
}

TEST(Claims, AreLimitedToTheirTimelineAndRole) {
  const std::optional<TenantTimelineId> others[] = {std::nullopt, TenantTimelineId{{{1}}, {{3}}},
                                                    TenantTimelineId{{{3}}, {{2}}}};
  for (uint8_t number = 1; number <= 9; ++number) {
    const Claims claims{static_cast<Role>(number), 1, kOwnTimeline};
    EXPECT_EQ(permits(claims, Action::kManage, kOwnTimeline), claims.role == Role::kControl);
    EXPECT_EQ(permits(claims, Action::kOperate, kOwnTimeline), claims.role == Role::kOperator);
    EXPECT_EQ(permits(claims, Action::kWriteWal, kOwnTimeline), claims.role == Role::kCompute);
    EXPECT_EQ(permits(claims, Action::kPublish, kOwnTimeline), claims.role == Role::kSafekeeper);
    for (int action = 0; claims.role >= Role::kBroker && action <= static_cast<int>(Action::kSubscribe); ++action) {
      for (const auto& other : others)
        EXPECT_FALSE(permits(claims, static_cast<Action>(action), other)) << +number << " " << action;
    }
  }
}

}  // namespace
}  // namespace helium::auth
