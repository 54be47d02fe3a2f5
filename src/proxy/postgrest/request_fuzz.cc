// Goal: no request and no result crashes the Data API, and no text of a request becomes SQL outside quotes.
// The input is a method, a target, a Prefer header, a body, a Content-Type header, an Accept header, the setting
// `response.headers` and a catalog, each on a line of its own. Without a catalog, that of testing/library.h is used.

#include <sstream>

#include "common/base/check.h"
#include "proxy/postgrest/response.h"
#include "proxy/postgrest/testing/library.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::postgrest;
  std::istringstream input(std::string(reinterpret_cast<const char*>(data), size));
  std::string method, target, prefer, body, type, accept, setting, catalog;
  for (std::string* line : {&method, &target, &prefer, &body, &type, &accept, &setting, &catalog})
    std::getline(input, *line);
  error_response(statement_error({.code = "PGRST", .message = body, .details = setting}, true));

  const size_t mark = std::min(target.find('?'), target.size());
  const std::optional<Path> path = parse_path("/db/rest/v1/" + target.substr(0, mark));
  if (!path) return 0;
  const Pairs headers{{"prefer", prefer}, {"content-type", type}, {"accept", accept}};
  RestResult<Request> request =
      parse_request({method, path->resource, target.substr(std::min(mark + 1, target.size())), headers, body},
                    {.max_rows = 10, .allows_aggregates = true});
  if (!request) return 0;
  const RestResult<std::optional<Plan>> plan = make_plan(*request, catalog.empty() ? kLibraryCatalog : catalog);
  if (!plan || !*plan) return 0;

  const RestResult<Response> response =
      make_response(*request, **plan, {{}, {setting}, {"[]", "1", "1", "1", "", std::nullopt, "", setting}});
  for (const auto& [name, value] : response ? response->headers : Pairs())
    CHECK(!catalog.empty() || name == "preference-applied" || (name + value).find_first_of("\r\n") == name.npos);
  // A catalog may contain any SQL.
  if (!catalog.empty()) return 0;
  for (const Statement& statement : (*plan)->statements) {
    bool is_quoted = false;
    for (const char c : statement.text) {
      is_quoted ^= c == '"';
      CHECK(c != '\0' && (is_quoted || (c != ';' && c != '/' && c != '\\')));
    }
    CHECK(!is_quoted);
  }
  return 0;
}
