// Goal: requests to the Data API become the intended SQL or a clear error, and results become PostgREST's responses.
// tests/integration/proxy/test_data_api_requests.py runs such statements in PostgreSQL.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/text/json.h"
#include "proxy/postgrest/response.h"
#include "proxy/postgrest/testing/library.h"

namespace helium::postgrest {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

std::string summary(const RestError& error) { return std::to_string(error.status) + " " + error.code; }

std::string repeated(const std::string& text, int count) {
  std::string all;
  while (count-- > 0) all += text;
  return all;
}

class PlanTest : public testing::Test {
 protected:
  // Returns the SQL for a request, or the status and the code of its error.
  std::string sql(const std::string& method, const std::string& target, const std::string& body = "",
                  const Pairs& headers = {}) {
    const size_t mark = std::min(target.find('?'), target.size());
    RestResult<Request> request =
        parse_request({method, parse_path("/db/rest/v1/" + target.substr(0, mark))->resource,
                       target.substr(std::min(mark + 1, target.size())), headers, body, "anonymous"},
                      {.max_rows = 100});
    if (!request) return summary(request.error());
    request_ = std::move(*request);
    const RestResult<std::optional<Plan>> plan = make_plan(request_, catalog_.dump());
    if (!plan) return summary(plan.error());
    if (!*plan) return "incomplete";
    plan_ = **plan;
    return plan_.statements.back().text;
  }
  const Names& parameters() const { return plan_.statements.back().parameters; }

  // Returns the response to the last request, if its statement returns one row and sets these settings.
  RestResult<Response> respond(const std::string& status, const std::string& headers) {
    return make_response(request_, plan_, {{}, {"[1]", "1", std::nullopt, "1", "", std::nullopt, status, headers}});
  }

  nlohmann::json catalog_ = parse_json(kLibraryCatalog);
  Request request_;
  Plan plan_;
};

TEST(Paths, NameADatabaseAndOptionallyAnEndpoint) {
  const Path path = parse_path("/ep-a/my%20db/rest/v1/rpc/f").value();
  EXPECT_EQ(path.endpoint, "ep-a");
  EXPECT_EQ(path.database, "my db");
  EXPECT_THAT(path.resource, ElementsAre("rpc", "f"));
  for (const char* other : {"/", "/rest/v1/t", "/api/v2/rest/v1/t", "/db/rest/v1/%00"})
    EXPECT_FALSE(parse_path(other)) << other;
}

TEST_F(PlanTest, NamesAreQuotedAndValuesAreParameters) {
  EXPECT_THAT(
      sql("GET", R"(book?select="x\"y":"z\";"->k&n=eq.';--&m=not.in.(1,"a\"b")&order=n.desc&limit=500&offset=2)"),
      HasSubstr(R"((SELECT (to_jsonb("book"."z"";") -> $1::text) AS "x""y" FROM public.book "book" )"
                R"(WHERE ("book"."n" = $2) AND NOT ("book"."m" = any ($3)) )"
                R"(ORDER BY "book"."n" DESC LIMIT 100 OFFSET 2))"));
  EXPECT_THAT(parameters(), ElementsAre("k", "';--", R"({"1","a\"b"})"));
}

TEST_F(PlanTest, TextThatWouldBecomeSqlIsRejected) {
  for (const char* query :
       {"select=a::int;DROP", "select=a::int+FROM+b", "select=a.pg_sleep()", "a=is.null+OR+true", "a=eq(or).1",
        "a=in(x).(1)", "order=a.desc;", "limit=1;", "a=unknown.1", "or=(a.eq.1", "or=()", "a=eq.%00"})
    EXPECT_EQ(sql("GET", std::string("book?") + query), "400 PGRST100") << query;
  EXPECT_EQ(sql("GET", "book?limit=-1"), "416 PGRST103");
  EXPECT_EQ(sql("GET", "book", "", {{"accept-profile", "pg_catalog"}}), "406 PGRST106");
}

TEST_F(PlanTest, AWriteAffectsOnlyTheRowsThatItsFiltersSelect) {
  EXPECT_THAT(sql("DELETE", "book?or=(a.eq.1,b.is.null)&c=gt.2"),
              HasSubstr(R"(WHERE (("book"."a" = $1) OR ("book"."b" IS NULL)) AND ("book"."c" > $2) RETURNING 1)"));
  for (const char* query :
       {"limit=1", "offset=1", "select=tag!inner(id)", "select=tag()&tag=is.null", "id", "or=(id.eq.1)),id.eq.2"})
    EXPECT_EQ(sql("DELETE", std::string("book?") + query), "400 PGRST100") << query;
  for (const char* body : {"", "1", R"([{"id":1},{"id":2}])", R"({"id":1)", R"({"a\u0000":1})"})
    EXPECT_EQ(sql("PATCH", "book", body), "400 PGRST102") << body;
  EXPECT_THAT(sql("PATCH", "book", "{}"), Not(HasSubstr("UPDATE")));
  for (const char* query : {"", "author=eq.1", "id=gt.1", "id=not.eq.1", "id=eq(any).{1}", "id=eq.1&author=eq.1"})
    EXPECT_EQ(sql("PUT", std::string("book?") + query, R"({"id":1})"), "405 PGRST105") << query;
}

TEST_F(PlanTest, ARequestForAQueryPlanRunsNothing) {
  for (const char* accept : {R"(application/vnd.pgrst.plan+text; for="application/json"; options=;)",
                             "application/vnd.pgrst.plan+json, */*", "*/*, Application/Vnd.Pgrst.Plan"})
    EXPECT_EQ(sql("DELETE", "book", "", {{"accept", accept}}), "406 PGRST107") << accept;
}

TEST_F(PlanTest, TheObjectsOfAnInsertHaveTheSameKeysUnlessTheColumnsAreNamed) {
  for (const char* body : {R"([{"id":1,"author":1},{"id":2,"editor":1}])", R"([{"id":1},{}])", R"([{"id":1},[]])"})
    EXPECT_EQ(sql("POST", "book", body), "400 PGRST102") << body;
  EXPECT_THAT(sql("POST", "book?columns=id", R"([{"id":1},{}])"), HasSubstr(R"(AS "book" ("id") SELECT)"));
  EXPECT_THAT(sql("POST", "book", R"([{"id":1,"data":{"a":1}},{"data":{"b":1},"id":2}])"), HasSubstr("INSERT"));
}

TEST_F(PlanTest, CsvBecomesJson) {
  const Pairs csv{{"content-type", "text/csv"}};
  sql("POST", "book", "id,data\r\n1,\"a,\"\"b\"\"\n\\\"\r\n2,NULL\n", csv);
  EXPECT_EQ(parse_json(parameters()[0]), parse_json(R"([{"id":"1","data":"a,\"b\"\n\\"},{"id":"2","data":null}])"));
  for (const char* body : {"", "id,data\n1", "id\n\"1", "id\n1\"", "id\n\"1\"2", "id\n\xff"})
    EXPECT_EQ(sql("POST", "book", body, csv), "400 PGRST102") << body;
  EXPECT_EQ(sql("POST", "book", std::string(1000, 'x') + repeated("\na", 1000), csv), "413 PGRST102");
}

TEST_F(PlanTest, TablesAreEmbeddedAlongExactlyOneRelationship) {
  EXPECT_EQ(sql("GET", "book?select=person(*)"), "300 PGRST201");
  EXPECT_EQ(sql("GET", "tag?select=person(*)"), "400 PGRST200");
  EXPECT_THAT(sql("GET", "book?select=person!editor(*)"), HasSubstr(R"("person_1"."id" = "book"."editor")"));
  EXPECT_THAT(sql("GET", "title?select=person(*)"), HasSubstr(R"("person_1"."id" = "title"."writer")"));
  EXPECT_THAT(sql("GET", "title?select=tag(*)"),
              HasSubstr(R"("tag_2"."tag" = "tag_1"."id" AND "tag_2"."book" = "title"."number")"));
}

TEST_F(PlanTest, TheCatalogIsReadOnceMoreForATableThatIsNamedByItsKey) {
  catalog_["tables"].erase(1);
  EXPECT_EQ(sql("GET", "book?select=by_author(*),editor(*)"), "incomplete");
  EXPECT_THAT(request_.catalog_names, ElementsAre("book", "by_author", "editor", "person"));
  EXPECT_EQ(summary(make_plan(request_, catalog_.dump()).error()), "500 PGRST002");
}

TEST_F(PlanTest, AFunctionIsChosenByTheNamesOfItsArguments) {
  EXPECT_THAT(sql("GET", "rpc/f?a=1&a=gt.0"), HasSubstr(R"("public"."f"("a" => $1::integer))"));
  EXPECT_THAT(sql("POST", "rpc/f", R"({"b":[],"a":1})"), HasSubstr(R"("request body" ("b" text[]))"));
  for (const char* body : {R"({"b":"x"})", R"({"a":1,"c":1})"}) EXPECT_EQ(sql("POST", "rpc/f", body), "404 PGRST202");
  EXPECT_EQ(sql("POST", "rpc/f", R"({"a":1})", {{"prefer", "tx=rollback"}}), "400 PGRST122");
  sql("POST", "rpc/books");
  EXPECT_EQ(plan_.begin, "BEGIN READ ONLY");
}

TEST_F(PlanTest, TheWorkOfATranslationIsBounded) {
  for (const std::string& select : {"a" + repeated("->b", 33), repeated("tag(),", 65) + "id",
                                    repeated("tag(", 10) + repeated(")", 10), repeated("*,", 50'000) + "*"})
    EXPECT_EQ(sql("GET", "book?select=" + select), "400 PGRST100");
  // The count repeats each level 100 times.
  std::string query = "book?select=a:tag(a:book(a:tag(a:book(id))))";
  for (const char* prefix : {"", "a.", "a.a.", "a.a.a."})
    query += std::string("&") + prefix + "or=(" + repeated("a.is.null,", 99) + "a.is.null)";
  EXPECT_EQ(sql("GET", query, "", {{"prefer", "count=exact"}}), "400 PGRST100");
  // This view has the key in 2^32 ways.
  catalog_["keys"][0]["columns"] = Names(32, "id");
  catalog_["relations"][4]["origins"][1]["source_column"] = "id";
  EXPECT_EQ(sql("GET", "book?select=tag(*)"), "400 PGRST200");
}

TEST_F(PlanTest, AFunctionSetsOnlyHeadersThatAffectItsOwnResponse) {
  sql("GET", "book");
  const Response response = respond("403", R"([{"Content-Type": "a/b"}, {"Set-Cookie": "a=1; Path=/"}])").value();
  EXPECT_EQ(response.status, 403);
  EXPECT_EQ(value_of(response.headers, "content-type"), "a/b");
  EXPECT_EQ(value_of(response.headers, "set-cookie"), "a=1; Path=/");
  EXPECT_EQ(respond("204", "")->body, "");
  for (const char* status : {"101", "600", "x"}) EXPECT_EQ(summary(respond(status, "").error()), "500 PGRST112");
  for (const std::string header :
       {R"("a": "b\r\nc: d")", R"("a: b": "c")", R"("Content-Length": "1")", R"("Transfer-Encoding": "chunked")",
        R"("Set-Cookie": "a=1; Domain=example.com")", R"("Set-Cookie": "helium_session_1=a")",
        R"("Set-Cookie": "=helium_session_1=a")", R"("Clear-Site-Data": "*")", R"("a": 1)"})
    EXPECT_EQ(summary(respond("", "[{" + header + "}]").error()), "500 PGRST111") << header;
  EXPECT_EQ(make_response(request_, plan_, {{}, {}}).error().status, 500);
}

TEST(Errors, TheStatusFollowsTheSqlstate) {
  EXPECT_EQ(statement_error({.code = "42501"}, true).status, 403);
  EXPECT_EQ(statement_error({.code = "42501"}, false).status, 401);
  EXPECT_EQ(statement_error({.code = "23505"}, true).status, 409);
  EXPECT_EQ(statement_error({.code = "22P02"}, true).status, 400);
  EXPECT_EQ(statement_error({.code = "PT402"}, true).status, 402);
  EXPECT_EQ(statement_error({.code = "PT101"}, true).status, 500);
  EXPECT_EQ(
      summary(statement_error({0, "PGRST", R"({"code":"1","message":""})", R"({"status":418,"headers":{}})"}, true)),
      "418 1");
  EXPECT_EQ(summary(statement_error({0, "PGRST", "[", "{"}, true)), "500 PGRST121");
  EXPECT_EQ(proxy_error({}, true).status, 503);
}

}  // namespace
}  // namespace helium::postgrest
