// Parses PostgreSQL's text log into records. Expects the default log_line_prefix ('%m [%p] ') in UTC. Does no I/O. A
// client can make PostgreSQL log any text, but continuation lines start with a tab, so the client cannot forge a
// record. Source: PostgreSQL 14 to 18 elog.c, send_message_to_server_log().
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "common/state/project.h"

namespace helium::control {

struct PostgresRecord {
  static constexpr size_t kMessageBytes = 16 << 10;  // Longer messages are truncated.

  state::UnixMillis time = 0;
  std::string pid;
  std::string_view severity;  // "LOG", "ERROR" and so on. Points to static storage.
  int severity_number = 0;    // As in OpenTelemetry: 5 debug, 9 info, 13 warn, 17 error, 21 fatal.
  std::string message;        // Includes the DETAIL, HINT, CONTEXT and STATEMENT lines that follow it.
};

// Calls `visit` for each record in order. Skips lines that do not belong to a record.
void visit_postgres_log(std::string_view text, const std::function<void(const PostgresRecord&)>& visit);

}  // namespace helium::control
