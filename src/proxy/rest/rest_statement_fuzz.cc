// Goal: no request crashes the Data API's parser or translator, and no text of a request becomes SQL outside quotes.
// The input is a method, a target, a Prefer header and a body, each on a line of its own.

#include <sstream>

#include "common/base/check.h"
#include "proxy/rest/rest_statement.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::proxy;
  std::istringstream input(std::string(reinterpret_cast<const char*>(data), size));
  HttpRequest http;
  std::string query, prefer, body;
  for (std::string* line : {&http.method, &query, &prefer, &body}) std::getline(input, *line);
  http.target = "/db/rest/v1/" + query;
  http.headers.emplace_back("prefer", prefer);
  const std::optional<RestPath> path = parse_rest_path(http.path());
  if (!path) return 0;
  RestResult<RestRequest> request = parse_rest_request(http, *path, body, {"public"});
  const RestSchema schema{{{"k", "a", "b", {"b_id"}, {"id"}}}, {"id"}, {{.names = {"x"}, .types = {"integer"}}}};
  if (!request) return 0;
  const RestResult<RestStatement> statement = translate_rest_request(*request, schema, 10);
  if (!statement) return 0;
  bool is_quoted = false;
  for (const char c : statement->sql.text) {
    is_quoted ^= c == '"';
    CHECK(c != '\0' && (is_quoted || (c != ';' && c != '/' && c != '\\')));
  }
  CHECK(!is_quoted);
  return 0;
}
