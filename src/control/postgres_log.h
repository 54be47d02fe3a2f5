// The records in the text of PostgreSQL's log, with its own log_line_prefix ('%m [%p] ') in UTC. Pure.
// A client can make PostgreSQL print anything, but only behind a tab: so no text of its own is taken for a record.
// Source: PostgreSQL 14 to 18 elog.c, send_message_to_server_log().
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "cluster/project.h"

namespace helium::control {

struct PostgresRecord {
  static constexpr size_t kMessageBytes = 16 << 10;  // the rest is cut

  cluster::UnixMillis time = 0;
  std::string pid;
  std::string_view severity;  // "LOG", "ERROR", …; static
  int severity_number = 0;    // OpenTelemetry's: 5 debug, 9 info, 13 warn, 17 error, 21 fatal
  std::string message;        // with the DETAIL, HINT, CONTEXT and STATEMENT that follow it
};

// In the text's order. What is no record, nor part of one, is left out.
void visit_postgres_log(std::string_view text, const std::function<void(const PostgresRecord&)>& visit);

}  // namespace helium::control
