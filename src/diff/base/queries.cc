#include "diff/base/queries.h"

namespace helium::diff {

Result<std::unique_ptr<Session>> open_state(const nlohmann::json& connection) {
  HELIUM_ASSIGN(auto session, Session::connect(connection));
  // A prepared transaction can hold a lock, and in a state that never changes, it holds it forever.
  HELIUM_TRY(session->execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = '10s'"));
  return session;
}

std::string copy_statement(const std::string& query) { return "COPY /* all rows */ (" + query + ") TO STDOUT"; }

Result<std::optional<std::string>> try_read_line(Session& session, const std::string& query) {
  std::optional<std::string> found;
  HELIUM_TRY(session.execute("SAVEPOINT read_line"));
  const Status read = session.copy_out(copy_statement(query), [&](std::string_view line) {
    found = line;
    return Status();
  });
  if (!read && read.error().code != ErrorCode::kInvalid) return fail(read.error());
  HELIUM_TRY(session.execute("ROLLBACK TO read_line; RELEASE read_line"));
  return read ? found : std::nullopt;
}

}  // namespace helium::diff
