#include "follower/logical/sessions.h"

#include <nlohmann/json.hpp>

namespace helium::follower::logical {

Result<SessionPointer> open_session(const Parameters& parameters) {
  nlohmann::json object;
  for (const auto& [name, value] : parameters) object[name] = value;
  Result<SessionPointer> connected = Session::connect(object);
  if (!connected) connected.error().code = ErrorCode::kUnavailable;  // The role may get the right to connect later.
  HELIUM_ASSIGN(SessionPointer session, std::move(connected));
  HELIUM_TRY(session->execute(
      "SET default_transaction_read_only = off; SET default_transaction_isolation = 'read committed'"));
  return session;
}

Result<SessionPointer> open_source(const wire::SourceOptions& options) {
  HELIUM_ASSIGN(const Parameters parameters, source_parameters(options));
  HELIUM_ASSIGN(SessionPointer session, open_session(parameters));
  HELIUM_TRY(session->execute("SET default_transaction_read_only = on"));
  // These release the snapshot of a follower whose machine is lost.
  HELIUM_TRY(
      session->execute("SET tcp_keepalives_idle = 30; SET tcp_keepalives_interval = 10; SET tcp_keepalives_count = 3"));
  // The last two settings release the locks of a follower that hangs.
  HELIUM_TRY(session->execute(
      "SET lock_timeout = '200ms'; SET idle_in_transaction_session_timeout = '60s'; SET tcp_user_timeout = '60s'"));
  return session;
}

std::string from_relation(const std::string& name, uint32_t oid) {
  // A view has no system columns. If it has an ordinary column tableoid, the unqualified name is ambiguous.
  return " FROM ONLY " + name + " t CROSS JOIN (SELECT " + std::to_string(oid) +
         "::oid AS tableoid) expected WHERE t.tableoid = tableoid";
}

Status run_generated(Session& session, const std::string& query, const diff::Values& parameters) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(query, parameters));
  std::string script;
  for (const Row& row : rows) add_item(script, row.text(0), ";");
  if (!script.empty()) HELIUM_TRY(session.execute(script));
  return {};
}

bool was_rejected(const Session& session) {
  const std::string& state = session.last_error().sqlstate;
  // These classes are about connections, deadlocks, resources, the operator and the system.
  for (const char* prefix : {"08", "40", "53", "57", "58"})
    if (state.starts_with(prefix)) return false;
  return !state.empty();
}

Result<bool> attempt(Session& session, const std::function<Result<bool>()>& work) {
  HELIUM_TRY(session.execute("SAVEPOINT attempt"));
  const Result<bool> done = work();
  if (!done && !was_rejected(session)) return done;
  HELIUM_TRY(session.execute(done.value_or(false) ? "RELEASE attempt" : "ROLLBACK TO attempt; RELEASE attempt"));
  return done.value_or(false);
}

Result<bool> attempt(Session& session, const std::string& sql) {
  return attempt(session, [&]() -> Result<bool> {
    HELIUM_TRY(session.execute(sql));
    return true;
  });
}

std::string list_names(const std::vector<std::string>& names) {
  constexpr size_t kMaxNames = 20;
  std::string list;
  for (size_t i = 0; i < names.size() && i < kMaxNames; ++i) add_item(list, names[i]);
  return names.size() > kMaxNames ? list + " and " + std::to_string(names.size() - kMaxNames) + " more" : list;
}

}  // namespace helium::follower::logical
