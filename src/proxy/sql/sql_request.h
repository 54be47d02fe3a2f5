// Parses a request to /sql (docs/protocols/serverless.md). The functions are pure, and all their input is untrusted.
// Errors: kProtocolViolation with a message that says what is wrong, and those of read_greeting().

#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/session/greeting.h"
#include "proxy/sql/sql_statement.h"
#include "proxy/web/http_message.h"

namespace helium::proxy {

struct ConnectionString {
  Greeting greeting;     // has a target
  std::string password;  // may be empty
};
// Parses postgresql://ROLE:PASSWORD@HOST:PORT/DATABASE?PARAMETERS. The endpoint is named as in greeting.h. Parameters
// other than `options` and `application_name` are ignored.
ClientResult<ConnectionString> parse_connection_string(std::string_view uri);

// Returns the BEGIN command for the Neon-Batch-* headers.
ClientResult<std::string> parse_batch_options(const HttpHeaders& headers);

struct SqlRequest {
  bool is_batch = false;
  std::vector<SqlStatement> statements;
  std::vector<std::optional<bool>> array_modes;  // for each statement, its field "arrayMode"
};
ClientResult<SqlRequest> parse_sql_request(std::string_view body);

}  // namespace helium::proxy
