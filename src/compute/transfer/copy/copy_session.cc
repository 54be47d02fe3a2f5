#include "compute/transfer/copy/copy_session.h"

#include <fmt/format.h>

#include "common/pg/admin_session.h"

namespace helium::transfer {
namespace {

// The loader may call set_config() only in a string that begins like this
// (compute/vfs/preload/postgres/roles/copy_loader.h).
constexpr const char* kCopySettings = R"(SELECT pg_catalog.set_config(
    'client_encoding', CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN 'SQL_ASCII' ELSE 'UTF8' END, false);
  SET datestyle = 'ISO, MDY'; SET intervalstyle = postgres; SET timezone = 'UTC'; SET extra_float_digits = 3;
  SET bytea_output = hex; SET lc_monetary = 'C'; SET xmloption = content; SET array_nulls = on; SET row_security = off;
  SET jit = off; SET client_min_messages = error; SET quote_all_identifiers = off;
  SET default_transaction_isolation = 'read committed')";

std::string connection_value(std::string_view text) {
  std::string quoted = "'";
  for (const char c : text) quoted += c == '\'' || c == '\\' ? std::string{'\\', c} : std::string{c};
  return quoted + "'";
}

}  // namespace

std::string ServerAddress::connection_string(const std::string& database, const std::string& role) const {
  // Only a superuser may turn event triggers off. The settings that version 16 has do not include that one.
  const std::string options = pg::admin_session_options(role.empty() ? pg_version : std::min(pg_version, 16)) +
                              (!role.empty() && pg_version >= 17 ? " -c transaction_timeout=0" : "") +
                              (hides_secrets ? " -c helium.hides_secrets=on" : "");
  return fmt::format("host={} port={} dbname={} user={} options={} passfile=/dev/null/none",
                     connection_value(socket_dir), port, connection_value(database),
                     connection_value(role.empty() ? superuser : role), connection_value(options));
}

Result<CopySession> CopySession::open(const ServerAddress& server, const std::string& database,
                                      const std::string& role) {
  CopySession session(PQconnectdb(server.connection_string(database, role).c_str()));
  if (PQstatus(session.connection_.get()) != CONNECTION_OK) {
    return fail(Error{.code = ErrorCode::kUnavailable,
                      .message = "could not connect to PostgreSQL",
                      .detail = PQerrorMessage(session.connection_.get())});
  }
  PQsetNoticeProcessor(session.connection_.get(), [](void*, const char*) {}, nullptr);
  HELIUM_TRY(session.run(kCopySettings));
  return session;
}

Result<CopySession::ResultPointer> CopySession::expect(PGresult* raw, ExecStatusType status) {
  ResultPointer result(raw, PQclear);
  const ExecStatusType actual = PQresultStatus(raw);
  if (actual == status || (status == PGRES_COMMAND_OK && actual == PGRES_TUPLES_OK)) return result;
  const auto field = [&](int name) {
    const char* text = PQresultErrorField(raw, name);
    return std::string(text != nullptr ? text : "");
  };
  failure_ = {field(PG_DIAG_SQLSTATE), field(PG_DIAG_MESSAGE_PRIMARY), field(PG_DIAG_CONTEXT),
              field(PG_DIAG_COLUMN_NAME), field(PG_DIAG_CONSTRAINT_NAME)};
  if (PQstatus(connection_.get()) != CONNECTION_OK) {
    failure_ = {};
    return fail(ErrorCode::kClosed, "PostgreSQL has ended the session");
  }
  return fail(Error{.code = ErrorCode::kInternal, .message = "a statement failed", .detail = failure_.message});
}

Result<std::vector<CopySession::Row>> CopySession::query(const std::string& sql,
                                                         const std::vector<std::string>& parameters) {
  std::vector<const char*> values;
  for (const std::string& each : parameters) values.push_back(each.c_str());
  HELIUM_ASSIGN(const ResultPointer result,
                expect(PQexecParams(connection_.get(), sql.c_str(), static_cast<int>(values.size()), nullptr,
                                    values.data(), nullptr, nullptr, 0),
                       PGRES_COMMAND_OK));
  std::vector<Row> rows(static_cast<size_t>(PQntuples(result.get())));
  for (int row = 0; row < PQntuples(result.get()); ++row) {
    for (int column = 0; column < PQnfields(result.get()); ++column)
      rows[static_cast<size_t>(row)].emplace_back(PQgetvalue(result.get(), row, column));
  }
  return rows;
}

Result<std::vector<std::string>> CopySession::list(const std::string& sql) {
  HELIUM_ASSIGN(std::vector<Row> rows, query(sql));
  std::vector<std::string> values;
  for (Row& row : rows) values.push_back(std::move(row.at(0)));
  return values;
}

Status CopySession::run(const std::string& sql) {
  HELIUM_TRY(expect(PQexec(connection_.get(), sql.c_str()), PGRES_COMMAND_OK));
  return {};
}

Status CopySession::run_all_from(CopySession& source, const std::string& sql) {
  HELIUM_ASSIGN(const std::vector<std::string> statements, source.list(sql));
  for (const std::string& statement : statements) HELIUM_TRY(query(statement));
  return {};
}

Status CopySession::finish_copy() {
  const Result<ResultPointer> result = expect(PQgetResult(connection_.get()), PGRES_COMMAND_OK);
  if (PQstatus(connection_.get()) == CONNECTION_OK) PQclear(PQgetResult(connection_.get()));
  return result ? Status() : fail(result.error());
}

Status CopySession::copy_out(const std::string& sql, const std::function<Status(std::string_view)>& consume) {
  HELIUM_TRY(
      expect(PQexecParams(connection_.get(), sql.c_str(), 0, nullptr, nullptr, nullptr, nullptr, 0), PGRES_COPY_OUT));
  char* row = nullptr;
  for (int length = 0; (length = PQgetCopyData(connection_.get(), &row, 0)) >= 0;) {
    const std::unique_ptr<char, decltype(&PQfreemem)> owner(row, PQfreemem);
    HELIUM_TRY(consume({row, static_cast<size_t>(length)}));
  }
  return finish_copy();
}

Status CopySession::copy_in(const std::string& sql, std::string_view rows) {
  constexpr size_t kMessageBytes = 64 << 10;
  HELIUM_TRY(expect(PQexec(connection_.get(), sql.c_str()), PGRES_COPY_IN));
  bool is_sent = true;
  for (size_t at = 0; is_sent && at < rows.size(); at += kMessageBytes) {
    const std::string_view part = rows.substr(at, kMessageBytes);
    is_sent = PQputCopyData(connection_.get(), part.data(), static_cast<int>(part.size())) == 1;
  }
  PQputCopyEnd(connection_.get(), is_sent ? nullptr : "the rows could not be sent");
  return finish_copy();
}

}  // namespace helium::transfer
