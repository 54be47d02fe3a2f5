#include "diff/base/session.h"

#include <fmt/format.h>
#include <libpq-fe.h>
#include <poll.h>
#include <unistd.h>

#include <atomic>
#include <charconv>
#include <chrono>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <thread>

#include "diff/base/job.h"

namespace helium::diff {
namespace {

constexpr auto kConnectTimeout = std::chrono::seconds(120);  // The compute may have to start first.
constexpr size_t kCopyBufferBytes = 256 << 10;

// These are SET statements and not calls of set_config(), so they do not depend on the initial search_path.
constexpr const char* kFixedSettings = R"(
  SET search_path = pg_catalog, pg_temp; SET client_encoding = 'UTF8'; SET standard_conforming_strings = on;
  SET DateStyle = 'ISO, MDY'; SET TimeZone = 'UTC'; SET IntervalStyle = postgres; SET extra_float_digits = 3;
  SET bytea_output = hex; SET lc_monetary = 'C'; SET xmloption = content; SET array_nulls = on;
  SET quote_all_identifiers = off; SET transform_null_equals = off; SET gin_fuzzy_search_limit = 0;
  SET row_security = off; SET client_min_messages = error; SET exit_on_error = off; SET jit = off;
  SET statement_timeout = 0; SET lock_timeout = 0; SET idle_in_transaction_session_timeout = 0;
  SET idle_session_timeout = 0;)";

std::atomic<bool> refuses_superusers{false};

// PQcancel() blocks until the server closes the connection, so it runs in a thread that this waits for only briefly.
void send_cancel_request(PGconn* connection) {
  PGcancel* const request = PQgetCancel(connection);
  int finished[2];
  if (request == nullptr || ::pipe(finished) != 0) return PQfreeCancel(request);
  std::thread([request, write_end = finished[1]] {
    char error[256];
    PQcancel(request, error, sizeof(error));
    PQfreeCancel(request);
    ::close(write_end);
  }).detach();
  pollfd descriptor{.fd = finished[0], .events = POLLIN};
  ::poll(&descriptor, 1, 2000);
  ::close(finished[0]);
}

// libpq has no SQLSTATE for a failed login. The texts are those of PostgreSQL 18, in postinit.c and miscinit.c.
Error explain_failed_login(Error error) {
  if (error.message.contains("permission denied for database") ||
      error.message.contains("is not permitted to log in")) {
    error.code = ErrorCode::kInvalid;
    error.hint = "Give the role the attribute LOGIN, and the privilege CONNECT on the database.";
  }
  return error;
}

}  // namespace

const std::string& Row::text(size_t column) const {
  static const std::string kEmpty;
  return is_null(column) ? kEmpty : *values[column];
}

int64_t Row::number(size_t column) const {
  const std::string& digits = text(column);
  int64_t number = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), number);
  return number;
}

void Session::Clear::operator()(pg_result* result) const { PQclear(result); }

Result<std::unique_ptr<Session>> Session::connect(const nlohmann::json& parameters) {
  std::vector<std::pair<std::string, std::string>> pairs = {{"fallback_application_name", "helium_diff"},
                                                            {"client_encoding", "UTF8"}};
  if (parameters.is_string()) {
    pairs.emplace_back("dbname", parameters.get<std::string>());
  } else if (parameters.is_object()) {
    for (const auto& [keyword, value] : parameters.items()) {
      pairs.emplace_back(keyword, value.is_string() ? value.get<std::string>() : value.dump());
    }
  } else {
    return fail(ErrorCode::kInvalid, "connect to PostgreSQL: the connection is neither an object nor a string");
  }
  std::vector<const char*> keywords, values;
  for (const auto& [keyword, value] : pairs) {
    keywords.push_back(keyword.c_str());
    values.push_back(value.c_str());
  }
  keywords.push_back(nullptr);
  values.push_back(nullptr);

  // In an object, dbname is never expanded, because a user chooses the name of a database.
  std::unique_ptr<Session> session(new Session);
  PGconn* const connection = PQconnectStartParams(keywords.data(), values.data(), parameters.is_string());
  session->connection_ = connection;
  if (PQstatus(connection) == CONNECTION_BAD) return session->lost_connection();
  PQsetNoticeProcessor(connection, [](void*, const char*) {}, nullptr);
  const auto deadline = std::chrono::steady_clock::now() + kConnectTimeout;
  for (auto state = PGRES_POLLING_WRITING; state != PGRES_POLLING_OK;) {
    if (state == PGRES_POLLING_FAILED) return fail(explain_failed_login(session->lost_connection().error()));
    HELIUM_TRY(check_canceled());
    if (std::chrono::steady_clock::now() > deadline) {
      return fail(ErrorCode::kUnavailable, "connect to PostgreSQL: the server does not respond");
    }
    pollfd descriptor{.fd = PQsocket(connection), .events = POLLOUT};
    if (state == PGRES_POLLING_READING) descriptor.events = POLLIN;
    if (::poll(&descriptor, 1, 100) > 0) state = PQconnectPoll(connection);
  }
  if (PQsetnonblocking(connection, 1) != 0) return session->lost_connection();
  session->major_version_ = PQserverVersion(connection) / 10000;
  HELIUM_TRY(session->restore_settings());
  if (refuses_superusers) {
    HELIUM_ASSIGN(const Row role, session->query_one("SELECT EXISTS (SELECT FROM pg_roles WHERE rolsuper "
                                                     "AND pg_has_role(session_user, oid, 'MEMBER')), session_user"));
    if (role.text(0) != "f") {
      return fail(ErrorCode::kInvalid, fmt::format("role '{}' is a superuser or can become one", role.text(1)),
                  "Choose an ordinary role, such as the owner of the database.");
    }
  }
  return session;
}

void Session::refuse_superusers() { refuses_superusers = true; }

Session::~Session() { PQfinish(connection_); }

int Session::major_version() const { return major_version_; }

bool Session::is_in_transaction() const {
  const PGTransactionStatusType status = PQtransactionStatus(connection_);
  return status == PQTRANS_INTRANS || status == PQTRANS_INERROR;
}

Status Session::restore_settings() {
  HELIUM_TRY(execute(std::string(kFixedSettings) + (major_version_ >= 17 ? " SET transaction_timeout = 0" : "")));
  return {};
}

// --- errors ---

std::unexpected<Error> Session::abandon(Error error) {
  if (PQstatus(connection_) == CONNECTION_OK) send_cancel_request(connection_);
  PQfinish(connection_);
  connection_ = nullptr;
  return fail(std::move(error));
}

std::unexpected<Error> Session::lost_connection() {
  const std::string_view text = PQerrorMessage(connection_);
  const std::string_view cause = last_error_.message.empty() ? text.substr(0, text.find('\n')) : last_error_.message;
  return abandon(
      {.code = ErrorCode::kUnavailable, .message = fmt::format("the connection to PostgreSQL failed: {}", cause)});
}

std::unexpected<Error> Session::record_error(const pg_result* result) {
  const auto field = [&](int code) {
    const char* const text = PQresultErrorField(result, code);
    return std::string(text == nullptr ? "" : text);
  };
  last_error_ = {.sqlstate = field(PG_DIAG_SQLSTATE),
                 .message = field(PG_DIAG_MESSAGE_PRIMARY),
                 .detail = field(PG_DIAG_MESSAGE_DETAIL),
                 .hint = field(PG_DIAG_MESSAGE_HINT),
                 .schema = field(PG_DIAG_SCHEMA_NAME),
                 .table = field(PG_DIAG_TABLE_NAME),
                 .column = field(PG_DIAG_COLUMN_NAME),
                 .constraint = field(PG_DIAG_CONSTRAINT_NAME),
                 .position = std::atoi(field(PG_DIAG_STATEMENT_POSITION).c_str())};
  const std::string severity = field(PG_DIAG_SEVERITY_NONLOCALIZED);
  if (last_error_.sqlstate.empty() || severity == "FATAL" || severity == "PANIC") return lost_connection();
  return fail(ErrorCode::kInvalid, last_error_.message, last_error_.hint);
}

// --- waiting ---

Status Session::wait_for_socket(short events) {
  for (pollfd descriptor{.fd = PQsocket(connection_), .events = events};;) {
    if (descriptor.fd < 0) return lost_connection();
    if (Status running = check_canceled(); !running) return abandon(std::move(running).error());
    if (::poll(&descriptor, 1, 100) > 0) return {};
  }
}

Status Session::flush() {
  for (int unsent; (unsent = PQflush(connection_)) != 0;) {
    if (unsent < 0) return lost_connection();
    HELIUM_TRY(wait_for_socket(POLLIN | POLLOUT));
    if (PQconsumeInput(connection_) == 0) return lost_connection();
  }
  return {};
}

Status Session::receive() {
  HELIUM_TRY(wait_for_socket(POLLIN));
  if (PQconsumeInput(connection_) == 0) return lost_connection();
  return {};
}

Result<Session::ResultPointer> Session::next_result() {
  while (PQisBusy(connection_) != 0) HELIUM_TRY(receive());
  return ResultPointer(PQgetResult(connection_));
}

// --- statements ---

Status Session::start_statement() {
  last_error_ = {};
  HELIUM_TRY(check_canceled());
  if (connection_ == nullptr) return fail(ErrorCode::kUnavailable, "the connection to PostgreSQL is closed");
  while (PGnotify* const notification = PQnotifies(connection_)) PQfreemem(notification);
  return {};
}

Result<uint64_t> Session::finish_statement(const std::function<Status(Row&)>& visit) {
  HELIUM_TRY(flush());
  Result<uint64_t> outcome = 0;
  for (Row row;;) {
    HELIUM_ASSIGN(const ResultPointer result, next_result());
    if (!result) return outcome;
    switch (PQresultStatus(result.get())) {
      case PGRES_SINGLE_TUPLE:
        if (!visit) break;
        row.values.assign(PQnfields(result.get()), std::nullopt);
        for (int i = 0; i < PQnfields(result.get()); ++i) {
          if (PQgetisnull(result.get(), 0, i) != 0) continue;
          row.values[i].emplace(PQgetvalue(result.get(), 0, i), PQgetlength(result.get(), 0, i));
        }
        if (Status visited = visit(row); !visited) return abandon(std::move(visited).error());
        break;
      case PGRES_EMPTY_QUERY:
      case PGRES_COMMAND_OK:
      case PGRES_TUPLES_OK:
        if (outcome) outcome = std::strtoull(PQcmdTuples(result.get()), nullptr, 10);
        break;
      case PGRES_COPY_IN:
      case PGRES_COPY_OUT:
      case PGRES_COPY_BOTH:
        return abandon({.code = ErrorCode::kInvalid, .message = "COPY with STDIN or STDOUT is not allowed here"});
      default:
        outcome = record_error(result.get());
        if (connection_ == nullptr) return outcome;
    }
  }
}

Result<uint64_t> Session::execute(const std::string& sql) {
  HELIUM_TRY(start_statement());
  if (PQsendQuery(connection_, sql.c_str()) == 0) return lost_connection();
  PQsetSingleRowMode(connection_);
  return finish_statement();
}

Status Session::for_each_row(const std::string& sql, const Values& parameters,
                             const std::function<Status(Row&)>& visit) {
  HELIUM_TRY(start_statement());
  std::vector<const char*> texts;
  for (const Value& parameter : parameters) texts.push_back(parameter ? parameter->c_str() : nullptr);
  if (PQsendQueryParams(connection_, sql.c_str(), static_cast<int>(texts.size()), nullptr, texts.data(), nullptr,
                        nullptr, 0) == 0) {
    return lost_connection();
  }
  PQsetSingleRowMode(connection_);
  HELIUM_TRY(finish_statement(visit));
  return {};
}

Result<std::vector<Row>> Session::query(const std::string& sql, const Values& parameters) {
  std::vector<Row> rows;
  size_t bytes = 0;
  HELIUM_TRY(for_each_row(sql, parameters, [&](Row& row) -> Status {
    bytes += sizeof(Row);
    for (const Value& value : row.values) bytes += sizeof(Value) + (value ? value->size() : 0);
    if (bytes > kMaxResultBytes) return fail(ErrorCode::kInvalid, "the result of a query is larger than 256 MiB");
    rows.push_back(std::move(row));
    return {};
  }));
  return rows;
}

Result<Row> Session::query_one(const std::string& sql, const Values& parameters) {
  HELIUM_ASSIGN(std::vector<Row> rows, query(sql, parameters));
  if (rows.size() != 1) {
    return fail(ErrorCode::kInvalid, fmt::format("a query returned {} rows instead of one", rows.size()));
  }
  return std::move(rows[0]);
}

// --- COPY ---

Status Session::start_copy(const std::string& sql, int expected_status) {
  HELIUM_TRY(start_statement());
  if (PQsendQuery(connection_, sql.c_str()) == 0) return lost_connection();
  HELIUM_TRY(flush());
  HELIUM_ASSIGN(const ResultPointer result, next_result());
  if (result && PQresultStatus(result.get()) == expected_status) return {};
  std::unexpected<Error> error = record_error(result.get());
  if (connection_ != nullptr) HELIUM_TRY(finish_statement());
  return error;
}

Status Session::copy_out(const std::string& sql, const std::function<Status(std::string_view line)>& visit) {
  HELIUM_TRY(start_copy(sql, PGRES_COPY_OUT));
  char* data = nullptr;
  for (int size; (size = PQgetCopyData(connection_, &data, 1)) != -1;) {
    if (size < 0) return lost_connection();
    if (size == 0) {
      HELIUM_TRY(receive());
      continue;
    }
    Status visited = visit(std::string_view(data, size - (data[size - 1] == '\n' ? 1 : 0)));
    PQfreemem(data);
    if (!visited) return abandon(std::move(visited).error());
  }
  HELIUM_TRY(finish_statement());
  return {};
}

Status Session::begin_copy(const std::string& sql) {
  copy_buffer_.clear();
  return start_copy(sql, PGRES_COPY_IN);
}

Status Session::send_copy_buffer() {
  if (connection_ == nullptr) return fail(ErrorCode::kUnavailable, "the connection to PostgreSQL is closed");
  if (Status running = check_canceled(); !running) return abandon(std::move(running).error());
  if (PQputCopyData(connection_, copy_buffer_.data(), static_cast<int>(copy_buffer_.size())) != 1) {
    return lost_connection();
  }
  copy_buffer_.clear();
  return flush();
}

Status Session::copy_line(std::string_view line) {
  copy_buffer_ += line;
  copy_buffer_ += '\n';
  return copy_buffer_.size() < kCopyBufferBytes ? Status() : send_copy_buffer();
}

Result<uint64_t> Session::end_copy() {
  HELIUM_TRY(send_copy_buffer());
  if (PQputCopyEnd(connection_, nullptr) != 1) return lost_connection();
  return finish_statement();
}

}  // namespace helium::diff
