// Writes the JSON responses of /sql (docs/protocols/serverless.md). There is no I/O here, and the server's messages are
// untrusted.

#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/session/refusal.h"
#include "proxy/web/http_message.h"

namespace helium::proxy {

// Converts the messages with which PostgreSQL responds to one statement into a JSON object.
class ResultWriter {
 public:
  // With `rows_as_arrays`, a row is an array and not an object. With `raw_text`, every value is a string or null.
  ResultWriter(std::string& out, bool rows_as_arrays, bool raw_text)
      : out_(out), rows_as_arrays_(rows_as_arrays), raw_text_(raw_text) {}

  // Appends the JSON for a message of SqlTransaction::on_result. The object is complete after the type 'C' or 'I'.
  // Stops early once `out` is larger than kHttpBodyBytes.
  void add(char type, std::string_view payload);

 private:
  struct Column {
    std::string name;
    uint32_t type;
  };
  void begin(std::string_view description);
  void add_row(std::string_view row);
  void end(std::string_view tag);

  std::string& out_;
  const bool rows_as_arrays_, raw_text_;
  std::vector<Column> columns_;
  bool has_begun_ = false;
  uint64_t row_count_ = 0;
};

// Returns the response for an error. Its body has the fields of PostgreSQL's ErrorResponse, named as in node-postgres.
HttpResponse sql_error_response(const Refusal& refusal);

}  // namespace helium::proxy
