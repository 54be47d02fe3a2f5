// Goal: no text for the operator reaches a tenant, and a flood cannot fill the log.

#include "control/core/public_error.h"

#include <gtest/gtest.h>

#include "control/core/log_limiter.h"

namespace helium::control {
namespace {

TEST(PublicError, NoMessageOfALowerLayerIsShown) {
  for (uint16_t code = 1; code < 100; ++code) {
    const Error error{ErrorCode{code}, "secret of the pageserver", "secret"};
    EXPECT_FALSE(public_text(error).contains("secret")) << code;
    EXPECT_EQ(is_passing(error), public_code(error) == kTryAgain) << code;
  }
  EXPECT_EQ(public_text({kNotAllowed, "a rule", "secret"}), "a rule");
}

TEST(PublicError, ARefusalLosesItsClausesForTheOperator) {
  const auto shown = [](const char* message) {
    return public_text(made_public(Error{ErrorCode::kInvalid, message, ""}));
  };
  EXPECT_EQ(shown("LSN 0/16B3740 lies ahead of branch 'a/b': name another"),
            "LSN 0/16B3740 lies ahead of branch 'a/b': name another");
  EXPECT_EQ(shown("bad setting; change it with 'helium endpoint set'"), "bad setting");
  EXPECT_EQ(shown("bad setting: /srv/secret"), "bad setting");
  for (const char* message :
       {"open '/srv/secret'", "secret at 10.0.0.1:6400", "secret at localhost:6400", "GET http://secret"})
    EXPECT_FALSE(shown(message).contains("secret")) << message;
  EXPECT_FALSE(is_public(made_public(Error{ErrorCode::kIo, "secret", ""})));
  EXPECT_EQ(made_public(Error{ErrorCode::kExists, "taken: see '/srv'", "more"}).full_text(), "taken: see '/srv': more");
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
