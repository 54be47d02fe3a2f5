// Goal: error text that is meant for the operator never reaches a tenant, and a large number of errors cannot fill the
// log.

#include "control/core/public_error.h"

#include <gtest/gtest.h>

#include "common/state/log_limiter.h"

namespace helium::control {
namespace {

TEST(PublicError, NoTextOfALowerLayerIsShown) {
  for (uint16_t code = 1; code < 400; ++code) {
    const Error error{ErrorCode{code}, "secret of the pageserver", "secret", "Run the secret command."};
    EXPECT_FALSE(public_text(error, "7").contains("secret")) << code;
    EXPECT_EQ(public_text(error), public_text(Error{ErrorCode{code}, "safekeeper"})) << code;
    EXPECT_EQ(is_retryable(error), http_status(error) == HttpStatus::kServiceUnavailable) << code;
  }
  EXPECT_EQ(public_text({kNotAllowed, "a rule", "secret"}), "a rule");
}

TEST(PublicError, TheHintOfAPublicErrorFollowsItsMessage) {
  EXPECT_EQ(public_text({kNotAllowed, "a rule", "secret", "Follow it."}, "7"), "a rule. Follow it.");
  EXPECT_EQ(public_text({kObjectConflict, "It ends with a period.", "", "Retry."}), "It ends with a period. Retry.");
  EXPECT_EQ(public_message({kNotAllowed, "a rule", "secret", "Follow it."}), "a rule");
}

TEST(PublicError, APrivateErrorRefersToTheLog) {
  EXPECT_EQ(public_text({ErrorCode::kIo, "secret"}, "7"),
            "internal server error. The server's log has the cause under request id 7.");
}

TEST(PublicError, TheCodesInStoredOperationsKeepTheirStatus) {
  for (const uint16_t code : {400, 401, 403, 404, 409, 412, 422, 423, 429, 503, 507}) {
    const Error error{ErrorCode{code}, "message"};
    EXPECT_EQ(static_cast<int>(http_status(error)), code);
    EXPECT_EQ(public_text(error), "message");
  }
  EXPECT_FALSE(is_public({ErrorCode{999}, "a code of a later release"}));
}

TEST(PublicError, AHistoryConflictIsExplainedAndIsNotRetried) {
  const Error error = make_public(Error{kHistoryConflict, "secret", "", "Run the secret command."});
  EXPECT_EQ(http_status(error), HttpStatus::kConflict);
  EXPECT_FALSE(is_retryable(error));
  EXPECT_TRUE(public_text(error).contains("restored from an older copy"));
}

TEST(PublicError, AnErrorAboutInputIsShownWithItsHint) {
  const Error error =
      make_public(Error{ErrorCode::kInvalid, "LSN 0/16B3740 is after branch 'a/b'", "secret", "Go back."});
  EXPECT_EQ(public_text(error), "LSN 0/16B3740 is after branch 'a/b'. Go back.");
  EXPECT_EQ(http_status(error), HttpStatus::kBadRequest);
  EXPECT_FALSE(is_public(make_public(Error{ErrorCode::kIo, "secret", ""})));
}

TEST(PublicError, TextWithAPathAnAddressOrACommandStaysPrivateAndReachesTheLog) {
  for (const std::string text :
       {"bad setting: /srv/secret", "open '/srv/secret'", "secret at 10.0.0.1:6400", "secret at localhost:6400",
        "GET http://secret", "run 'helium secret'", "pass --secret", R"({"secret": 1})"}) {
    const Error in_message = make_public(Error{ErrorCode::kExists, text, "more"});
    EXPECT_FALSE(public_text(in_message).contains("secret")) << text;
    EXPECT_EQ(http_status(in_message), HttpStatus::kConflict);
    EXPECT_EQ(in_message.full_text(), text + ": more");

    const Error in_hint = make_public(Error{ErrorCode::kInvalid, "bad setting", "more", text});
    EXPECT_EQ(public_text(in_hint), "bad setting");
    EXPECT_EQ(in_hint.full_text(), "bad setting: more. " + text);
  }
}

TEST(LogLimiter, AFloodSilencesOnlyItsOwnSourceAndIsCounted) {
  LogLimiter limiter(2);
  const auto now = LogLimiter::Clock::now();
  int admitted = 0;
  for (int i = 0; i < 10; ++i) admitted += limiter.admit("flood", now).has_value();
  EXPECT_EQ(admitted, 2);
  EXPECT_EQ(limiter.admit("other", now), 8u);
  EXPECT_EQ(limiter.admit("flood", now + std::chrono::minutes(1)), 0u);
  admitted = 0;
  for (int i = 0; i < 10'000; ++i)
    admitted += limiter.admit(std::to_string(i), now + std::chrono::minutes(1)).has_value();
  EXPECT_LE(admitted, static_cast<int>(LogLimiter::kSourcesMax) + 2);
}

}  // namespace
}  // namespace helium::control
