// Goal: requests to the Data API become the intended SQL or a clear error, and results become PostgREST's responses.
// tests/integration/proxy/test_data_api.py runs such statements in PostgreSQL.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "proxy/rest/rest_response.h"

namespace helium::proxy {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

class RestTest : public testing::Test {
 protected:
  // Returns the SQL for a request, or the status and the code of its error.
  std::string sql(const std::string& method, const std::string& target, const std::string& body = "",
                  const HttpHeaders& headers = {}) {
    const HttpRequest http{method, "/db/rest/v1/" + target, headers};
    RestResult<RestRequest> request = parse_rest_request(http, parse_rest_path(http.path()).value(), body, {"public"});
    const RestResult<RestStatement> statement =
        request ? translate_rest_request(*request, schema_, 100) : std::unexpected(request.error());
    if (!statement) return std::to_string(statement.error().status) + " " + statement.error().code;
    parameters_ = statement->sql.parameters;
    return statement->sql.text;
  }

  RestSchema schema_{{{"by_author", "book", "person", {"author"}, {"id"}},
                      {"by_editor", "book", "person", {"editor"}, {"id"}},
                      {"to_book", "book_tag", "book", {"book"}, {"id"}, false, true},
                      {"to_tag", "book_tag", "tag", {"tag"}, {"id"}, false, true}},
                     {"id"},
                     {{.names = {"a", "b"}, .types = {"integer", "text"}, .required = 1}}};
  std::vector<std::optional<std::string>> parameters_;
};

TEST(RestPaths, NameADatabaseAndOptionallyAnEndpoint) {
  const RestPath path = parse_rest_path("/ep-a/my%20db/rest/v1/rpc/f").value();
  EXPECT_EQ(path.endpoint, "ep-a");
  EXPECT_EQ(path.database, "my db");
  EXPECT_THAT(path.resource, ElementsAre("rpc", "f"));
  for (const char* other : {"/", "/rest/v1/t", "/api/v2/rest/v1/t", "/db/rest/v1/%00", "/db/rest/v1/%f"})
    EXPECT_FALSE(parse_rest_path(other)) << other;
}

TEST_F(RestTest, NamesAreQuotedAndValuesAreParameters) {
  EXPECT_EQ(
      sql("GET", R"(a"b?select="x\"y":"z\";"->k&n=eq.';--&m=not.in.(1,"a\"b")&order=n.desc&limit=500&offset=2)"),
      R"(SELECT coalesce(json_agg(page.*), '[]')::text, count(*), NULL FROM ()"
      R"(SELECT (t0."z"";" -> $1::text) AS "x""y" FROM "public"."a""b" t0 )"
      R"(WHERE true AND (t0."n" = $2) AND NOT (t0."m" = ANY ($3)) ORDER BY t0."n" DESC LIMIT 100 OFFSET 2) page)");
  EXPECT_THAT(parameters_, ElementsAre("k", "';--", R"({"1","a\"b"})"));
}

TEST_F(RestTest, TextThatWouldBecomeSqlIsRejected) {
  for (const char* query :
       {"select=a::int;DROP", "select=a::int+FROM+b", "a=is.null+OR+true", "a=eq(or).1", "a=in(x).(1)", "order=a.desc;",
        "limit=1;", "limit=-1", "a=unknown.1", "or=(a.eq.1", "or=()", "a=eq.%00"})
    EXPECT_EQ(sql("GET", std::string("t?") + query), "400 PGRST100") << query;
  EXPECT_EQ(sql("GET", "t", "", {{"accept-profile", "pg_catalog"}}), "406 PGRST106");
}

TEST_F(RestTest, AWriteAffectsOnlyTheRowsThatItsFiltersSelect) {
  EXPECT_THAT(sql("DELETE", "t?or=(a.eq.1,b.is.null)&c=gt.2"),
              HasSubstr(R"(t0 WHERE true AND ((t0."a" = $1) OR (t0."b" IS NULL)) AND (t0."c" > $2) RETURNING 1)"));
  for (const char* query : {"limit=1", "offset=1", "select=tag!inner(id)"})
    EXPECT_EQ(sql("DELETE", std::string("book?") + query), "400 PGRST100") << query;
  EXPECT_EQ(sql("DELETE", "t", "", {{"prefer", "tx=rollback"}}), "400 PGRST122");
  for (const char* body : {"", "1", "{}", "[{}]", R"({"a":1)", R"({"a\u0000":1})"})
    EXPECT_EQ(sql("PATCH", "t", body), "400 PGRST102") << body;
  EXPECT_THAT(sql("POST", "t", R"({"a":{"b":1}})", {{"prefer", "resolution=merge-duplicates"}}),
              HasSubstr(R"(ON CONFLICT ("id") DO UPDATE SET "a" = excluded."a" RETURNING 1)"));
  EXPECT_THAT(parameters_, ElementsAre(R"([{"a":{"b":1}}])"));
}

TEST_F(RestTest, TablesAreEmbeddedAlongExactlyOneRelation) {
  EXPECT_EQ(sql("GET", "book?select=person(*)"), "300 PGRST201");
  EXPECT_EQ(sql("GET", "tag?select=person(*)"), "400 PGRST200");
  EXPECT_THAT(sql("GET", "book?select=person!editor(*)"), HasSubstr(R"(WHERE t0."editor" = t1."id")"));
  EXPECT_THAT(sql("GET", "book?select=tag(*)"),
              HasSubstr(R"(FROM "public"."book_tag" j WHERE j."book" = t0."id" AND j."tag" = t1."id")"));
}

TEST_F(RestTest, AFunctionIsChosenByTheNamesOfItsArguments) {
  EXPECT_THAT(sql("GET", "rpc/f?a=1&value=gt.0"), HasSubstr(R"("public"."f"("a" => $1::integer))"));
  EXPECT_THAT(sql("POST", "rpc/f", R"({"b":"x","a":1})"), HasSubstr(R"(body ("a" integer, "b" text))"));
  for (const char* body : {R"({"b":"x"})", R"({"a":1,"c":1})"}) EXPECT_EQ(sql("POST", "rpc/f", body), "404 PGRST202");
}

TEST_F(RestTest, TheWorkOfATranslationIsBounded) {
  const auto repeated = [](const std::string& text, int count) {
    std::string all;
    while (count-- > 0) all += text;
    return all;
  };
  for (const std::string& select :
       {"a" + repeated("->b", 33), repeated("tag(),", 65) + "id", repeated("tag(", 10) + repeated(")", 10)})
    EXPECT_EQ(sql("GET", "book?select=" + select), "400 PGRST100");
  // These keys form 25 million relations.
  for (int i = 0; i < 5000; ++i) schema_.foreign_keys.push_back({"k", "pair", "a", {"x"}, {"id"}, false, true});
  EXPECT_EQ(sql("GET", "a?select=a(*)"), "300 PGRST201");
}

TEST(RestResponses, ShowTheRangeAndUnwrapASingleObject) {
  RestRequest request;
  request.selection.offset = 10;
  const HttpResponse page = rest_response(request, {}, {"[1,2]", 2, 50});
  EXPECT_EQ(page.status, 206);
  EXPECT_EQ(header_value(page.headers, "content-range"), "10-11/50");
  request.wants_one_object = true;
  EXPECT_EQ(rest_response(request, {}, {"[{}]", 1, {}}).body, "{}");
  EXPECT_EQ(parse_rest_rows("", request).error().status, 500);
}

TEST(RestResponses, TheStatusFollowsTheSqlstate) {
  EXPECT_EQ(to_rest_error({"42501", "", ""}, true).status, 403);
  EXPECT_EQ(to_rest_error({"42501", "", ""}, false).status, 401);
  EXPECT_EQ(to_rest_error({"23505", "", ""}, true).status, 409);
  EXPECT_EQ(to_rest_error({"22P02", "", ""}, true).status, 400);
  EXPECT_EQ(to_rest_error({}, true).status, 503);
}

}  // namespace
}  // namespace helium::proxy
