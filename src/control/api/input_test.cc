// Goal: request fields are converted as documented, and each invalid value is rejected with the path of its field.

#include "control/api/input.h"

#include <gmock/gmock.h>

#include "control/api/testing/rejection.h"

namespace helium::api {
namespace {

using testing::StartsWith;

TEST(Input, AMissingOrNullFieldHasItsDefault) {
  const ParsedBody body(R"({"null": null})");
  for (const Input& field : {body["null"], body["missing"], body["missing"]["nested"]}) {
    EXPECT_FALSE(field);
    EXPECT_EQ(field.text("default"), "default");
    EXPECT_TRUE(field.flag(true));
    EXPECT_EQ(field.integer(0, 5, 7), 7);
    EXPECT_EQ(field.one_of({"first", "second"}), "first");
    EXPECT_TRUE(field.items(1).empty());
  }
  EXPECT_TRUE(body["null"].is_null());
  EXPECT_FALSE(body["missing"].is_null());
}

TEST(Input, AnErrorNamesThePathOfTheField) {
  const ParsedBody body(R"({"branch": {"endpoints": [{}, {"type": 1}]}})");
  const Input endpoints = body["branch"]["endpoints"];
  EXPECT_EQ(rejection_of([&] { body["branch"]["name"].required(); }), "400 branch.name is required");
  EXPECT_THAT(rejection_of([&] { endpoints.items(2)[1]["type"].text(); }), StartsWith("400 branch.endpoints[1].type "));
  EXPECT_EQ(rejection_of([&] { endpoints["type"]; }), "400 branch.endpoints must be an object");
  EXPECT_EQ(rejection_of([&] { endpoints.items(1); }), "400 branch.endpoints must be an array of at most 1 items");
  EXPECT_EQ(rejection_of([&] { body.input().check_known_fields({"a", "b"}); }),
            "400 the request body may have only these fields: a, b");
}

TEST(Input, QueryParametersAreConvertedFromStrings) {
  const ParsedBody query(R"({"limit": "10", "units": "0.25", "on": "True", "off": "false", "word": "yes"})");
  EXPECT_EQ(query["limit"].integer(1, 10, 0), 10);
  EXPECT_EQ(query["units"].number(0.25, 1, 0), 0.25);
  EXPECT_TRUE(query["on"].flag());
  EXPECT_FALSE(query["off"].flag(true));
  EXPECT_EQ(rejection_of([&] { query["word"].flag(); }), "400 word must be true or false");
}

TEST(Input, AnIntegerMustBeWholeAndInRange) {
  for (const char* value : {"0", "11", "1.5", "1e300", "true", R"("ten")", "[1]"}) {
    const ParsedBody body(fmt::format(R"({{"limit": {}}})", value));
    EXPECT_THAT(rejection_of([&] { body["limit"].integer(1, 10, 1); }), StartsWith("400 limit must be a ")) << value;
  }
}

TEST(Input, TextWithANulCharacterIsRejected) {
  EXPECT_THAT(rejection_of([] { ParsedBody(R"({"name": "a\u0000b"})")["name"].text(); }), StartsWith("400 name "));
}

TEST(Input, TimesKeepTheirMillisecondsAndAreNeverZero) {
  const ParsedBody body(R"({"time": "2028-02-29T07:00:00.050+01:00", "epoch": "1970-01-01T00:00:00Z", "word": "now"})");
  EXPECT_EQ(rfc3339(body["time"].time()), "2028-02-29T06:00:00.050Z");
  EXPECT_EQ(body["epoch"].time(), 1) << "0 would mean that a branch never expires";
  EXPECT_THAT(rejection_of([&] { body["word"].time(); }), StartsWith("400 word must be an RFC 3339 timestamp"));
}

TEST(Input, AnUnsupportedOptionIsAcceptedOnlyIfItIsOff) {
  const ParsedBody body(R"({"off": [false, 0, [], {}, null], "on": [true, 1, "x", ["a"]]})");
  for (const Input& off : body["off"].items(9)) EXPECT_EQ(rejection_of([&] { off.reject_if_set(); }), "accepted");
  for (const Input& on : body["on"].items(9))
    EXPECT_THAT(rejection_of([&] { on.reject_if_set(); }),
                testing::EndsWith("not available on this server. Omit this field."));
}

TEST(ParseBody, AcceptsOnlyAnObjectOfLimitedDepth) {
  EXPECT_EQ(parse_body(""), json::object());
  EXPECT_EQ(parse_body(R"({"a": [[1]]})")["a"][0][0], 1);
  for (const char* text : {"[]", "1", "{", "{} x"})
    EXPECT_EQ(rejection_of([&] { parse_body(text); }), "400 the request body is not a valid JSON object") << text;
  const std::string deep = R"({"a": )" + std::string(30'000, '[') + std::string(30'000, ']') + "}";
  EXPECT_EQ(rejection_of([&] { parse_body(deep); }), "400 the request body is nested too deeply");
}

}  // namespace
}  // namespace helium::api
