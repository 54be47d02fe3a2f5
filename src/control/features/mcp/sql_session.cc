#include "control/features/mcp/sql_session.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <charconv>

#include "common/auth/random.h"
#include "common/auth/scram.h"

namespace helium::mcp {
namespace {

using nlohmann::json;
using Clock = std::chrono::steady_clock;

constexpr std::chrono::seconds kLoginTimeout{15}, kCancelTimeout{5};
constexpr size_t kStatementsMax = 1000, kNoticesMax = 20, kLoginMessagesMax = 200;
constexpr uint32_t kAuthenticationSasl = 10, kCancelRequestCode = 80'877'102;

std::string_view take_string(std::string_view& bytes) {
  const std::string_view text = bytes.substr(0, bytes.find('\0'));
  bytes.remove_prefix(std::min(bytes.size(), text.size() + 1));
  return text;
}

std::string shortened(std::string_view text) { return std::string(text.substr(0, kValueBytesMax)); }

json column_names(ByteView row_description) {
  constexpr size_t kFieldBytes = 18;  // What follows each name.
  json names = json::array();
  std::string_view rest = as_text(row_description);
  for (rest.remove_prefix(std::min<size_t>(rest.size(), 2)); !rest.empty() && names.size() < 2000;) {
    names.push_back(take_string(rest).substr(0, 256));
    rest.remove_prefix(std::min(rest.size(), kFieldBytes));
  }
  return names;
}

std::vector<std::optional<std::string_view>> row_values(ByteView data_row) {
  std::vector<std::optional<std::string_view>> values;
  ByteReader in(data_row);
  for (uint16_t count = std::byteswap(in.u16()); count > 0 && !in.failed(); --count) {
    const uint32_t size = std::byteswap(in.u32());
    values.push_back(size == UINT32_MAX ? std::nullopt : std::optional(as_text(in.raw(size))));
  }
  return values;
}

json error_view(ByteView payload) {
  const wire::ErrorFields fields = wire::parse_error_response(payload).value_or(wire::ErrorFields());
  json view{{"sqlstate", shortened(fields.sqlstate)}, {"message", shortened(fields.message)}};
  if (!fields.detail.empty()) view["detail"] = shortened(fields.detail);
  if (!fields.hint.empty()) view["hint"] = shortened(fields.hint);
  return view;
}

// Returns the value of an attribute of a SCRAM message, such as "s" in "r=...,s=...,i=4096".
std::string_view scram_attribute(std::string_view message, std::string_view name) {
  const size_t at = message.find(fmt::format(",{}=", name));
  if (at == message.npos) return {};
  message.remove_prefix(at + name.size() + 2);
  return message.substr(0, message.find(','));
}

Bytes encode_query(const std::string& sql, const std::optional<SqlSession::Parameters>& parameters) {
  wire::MessageWriter out;
  if (!parameters) return out.begin('Q').text(sql).end().take();
  out.begin('P').text("").text(sql).u16(0).end();
  out.begin('B').text("").text("").u16(0).u16(static_cast<uint16_t>(parameters->size()));
  for (const std::optional<std::string>& value : *parameters) {
    out.u32(value ? static_cast<uint32_t>(value->size()) : UINT32_MAX);
    if (value) out.raw(as_bytes(*value));
  }
  out.u16(0).end().begin('D').u8('P').text("").end().begin('E').text("").u32(0).end();
  return out.begin('S').end().take();
}

}  // namespace

json& SqlResults::current_statement() {
  if (!std::exchange(has_open_statement_, true)) {
    // Beyond the limits, each statement takes the place of the previous one, so that the last one is always reported.
    if (!statements.empty() && (statements.size() >= kStatementsMax || bytes_ > 2 * kResultBytesMax))
      statements.back() = {{"statements_left_out", statements.back().value("statements_left_out", size_t{0}) + 1}};
    else
      statements.push_back(json::object());
  }
  return statements.back();
}

void SqlResults::add_row(const std::vector<std::optional<std::string_view>>& values) {
  json& statement = current_statement();
  statement["row_count"] = statement.value("row_count", uint64_t{0}) + 1;
  size_t size = 0;
  for (const auto& value : values) size += 5 + std::min(value.value_or("").size(), kValueBytesMax);
  if (statement.contains("rows_truncated") || rows_ >= kRowsMax || bytes_ + size > kResultBytesMax) {
    statement["rows_truncated"] = true;
    return;
  }
  ++rows_;
  bytes_ += size;
  json& row = statement["rows"].emplace_back(json::array());
  for (const auto& value : values) {
    row.push_back(value ? json(shortened(*value)) : json());
    if (value && value->size() > kValueBytesMax) statement["values_truncated"] = true;
  }
}

void SqlResults::add(char type, ByteView payload) {
  std::string_view text = as_text(payload);
  if (type == 'T') {
    current_statement().update({{"columns", column_names(payload)}, {"rows", json::array()}, {"row_count", 0}});
    bytes_ += payload.size();
  } else if (type == 'D') {
    add_row(row_values(payload));
  } else if (type == 'd') {  // A line of COPY TO STDOUT.
    add_row({text});
  } else if (type == 'C') {
    current_statement()["command"] = take_string(text).substr(0, 64);
    has_open_statement_ = false;
  } else if (type == 'E') {
    error = error_view(payload);
  } else if (type == 'N' && notices.size() < kNoticesMax) {
    notices.push_back(error_view(payload)["message"]);
  } else if (type == 'Z') {
    is_in_transaction = text != "I";
  }
}

SqlSession::SqlSession(std::function<Result<Fd>()> connect, Fd socket)
    : connect_(std::move(connect)),
      socket_(std::make_unique<walclient::PgSocket>(std::move(socket), kMessageBytesMax)) {}

// Sends a Terminate message, so that PostgreSQL does not count the session as abandoned.
SqlSession::~SqlSession() {
  if (socket_) (void)send_nonblocking(socket_->fd(), {wire::MessageWriter().begin('X').end().view()});
}

Result<walclient::PgSocket::Message> SqlSession::receive_login_message() {
  HELIUM_ASSIGN(const std::optional<walclient::PgSocket::Message> message, socket_->receive(kLoginTimeout));
  if (!message) return fail(ErrorCode::kTimeout, "timed out logging in");
  if (message->type != 'E') return *message;
  const json error = error_view(message->payload);
  // Class 57 means that the server is starting or stopping.
  const bool is_transient = error["sqlstate"].get<std::string>().starts_with("57");
  return fail(is_transient ? ErrorCode::kUnavailable : ErrorCode::kInvalid, error["message"].get<std::string>());
}

Status SqlSession::authenticate_with_scram(const std::string& password) {
  const auto receive_text = [&]() -> Result<std::string> {
    HELIUM_ASSIGN(const walclient::PgSocket::Message message, receive_login_message());
    if (message.type != 'R' || message.payload.size() < 4)
      return fail(ErrorCode::kCorrupt, "unexpected message in SCRAM");
    return std::string(as_text(message.payload).substr(4));
  };
  const std::string nonce = auth::random_password(), first = auth::ScramClient({}, {}, nonce).first();
  wire::MessageWriter out;
  out.begin('p').text(auth::kScram).u32(static_cast<uint32_t>(first.size())).raw(as_bytes(first)).end();
  HELIUM_TRY(socket_->send(out.view()));
  HELIUM_ASSIGN(const std::string server_first, receive_text());
  const std::optional<Bytes> salt = auth::from_base64(scram_attribute(server_first, "s"));
  const std::string_view digits = scram_attribute(server_first, "i");
  uint32_t iterations = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), iterations);
  // The number of iterations is bounded because SQL can choose it.
  if (!salt || iterations == 0 || iterations > 25 * auth::kScramIterations)
    return fail(ErrorCode::kInvalid, "the role's password verifier is not supported");
  const auth::ScramVerifier verifier = auth::derive_verifier(password, *salt, iterations);
  auth::ScramClient client(verifier, auth::check_password(verifier, password).value_or(auth::ScramKey()), nonce);
  HELIUM_ASSIGN(const std::string last, client.last(server_first));
  HELIUM_TRY(socket_->send_message('p', {as_bytes(last)}));
  HELIUM_ASSIGN(const std::string server_final, receive_text());
  return client.verify(server_final);
}

Result<SqlSession> SqlSession::log_in(std::function<Result<Fd>()> connect, const Login& login) {
  HELIUM_ASSIGN(Fd socket, connect());
  SqlSession session(std::move(connect), std::move(socket));
  // The connection check ends a query that ignores its cancellation, once the session is closed.
  std::map<std::string, std::string> parameters{{"user", login.role},
                                                {"database", login.database},
                                                {"application_name", "helium_mcp"},
                                                {"client_encoding", "UTF8"},
                                                {"client_connection_check_interval", "1000"}};
  if (login.hides_secrets) parameters["helium.hides_secrets"] = "on";
  HELIUM_TRY(session.socket_->send(wire::encode_startup_packet(parameters)));
  bool has_authenticated = false;
  for (size_t i = 0; i < kLoginMessagesMax; ++i) {
    HELIUM_ASSIGN(const walclient::PgSocket::Message message, session.receive_login_message());
    if (message.type == 'Z') return session;
    if (message.type == 'K') session.cancel_key_.assign(message.payload.begin(), message.payload.end());
    if (message.type == 'R' && std::byteswap(ByteReader(message.payload).u32()) == kAuthenticationSasl &&
        !std::exchange(has_authenticated, true))
      HELIUM_TRY(session.authenticate_with_scram(login.password));
  }
  return fail(ErrorCode::kInvalid, "the server sent too many messages during the login");
}

void SqlSession::cancel() {
  ByteWriter request;
  request.u32(std::byteswap(static_cast<uint32_t>(8 + cancel_key_.size())));
  request.u32(std::byteswap(kCancelRequestCode));
  request.raw(cancel_key_);
  if (const Result<Fd> socket = connect_()) (void)send_nonblocking(*socket, {request.view()});
}

Result<SqlResults> SqlSession::run(const std::string& sql, const std::optional<Parameters>& parameters,
                                   Timeout timeout) {
  HELIUM_TRY(socket_->send(encode_query(sql, parameters)));
  SqlResults results;
  // Rows beyond the limit are read and dropped, because ending the query early would change what it does.
  bool is_canceled = false;
  for (auto deadline = Clock::now() + timeout;;) {
    if (Clock::now() >= deadline) {
      if (std::exchange(is_canceled, true))
        return fail(ErrorCode::kTimeout, "the query did not stop when it was canceled");
      cancel();
      deadline = Clock::now() + kCancelTimeout;
    }
    const auto message = socket_->receive(std::max(Timeout(1), std::chrono::ceil<Timeout>(deadline - Clock::now())));
    if (!message && !results.error.is_null()) return results;  // The server has ended the session with a FATAL error.
    if (!message && message.error().code == ErrorCode::kCorrupt)
      return fail(ErrorCode::kCorrupt, fmt::format("a row is larger than {} MB", kMessageBytesMax >> 20));
    if (!message) return fail(ErrorCode::kUnavailable, "the connection to PostgreSQL was lost");
    if (!*message) continue;
    const char type = (*message)->type;
    results.add(type, (*message)->payload);
    if (type == 'G') {
      wire::MessageWriter out;
      out.begin('f').text("this tool cannot send data. Use INSERT instead").end();
      if (parameters) out.begin('S').end();  // The server has ignored the first Sync.
      HELIUM_TRY(socket_->send(out.view()));
    }
    if (type != 'Z') continue;
    if (is_canceled && results.error.is_object() && results.error["sqlstate"] == "57014")
      results.error["message"] =
          fmt::format("the query was canceled after its timeout of {} seconds", timeout.count() / 1000);
    return results;
  }
}

}  // namespace helium::mcp
