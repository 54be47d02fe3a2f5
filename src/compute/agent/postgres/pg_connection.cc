#include "compute/agent/postgres/pg_connection.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/pg/admin_session.h"
#include "common/pg/files/data_dir.h"

namespace helium::agent {
namespace {

constexpr std::chrono::seconds kLoginTimeout{10};
constexpr size_t kResultBytesMax = 64 << 20;  // Limited because tenants control how many rows a catalog has.

}  // namespace

Result<PgConnection> PgConnection::connect(const HostPort& address, const std::string& database) {
  const auto log_in = [&]() -> Result<PgConnection> {
    HELIUM_ASSIGN(const Fd dir, open_file("sock", O_PATH | O_DIRECTORY));
    HELIUM_ASSIGN(Fd socket, connect_blocking_in(dir, fmt::format(".s.PGSQL.{}", address.port)));
    PgConnection connection(std::move(socket));
    HELIUM_ASSIGN(const std::string version_file, read_text_file(std::filesystem::path(kPgdata) / "PG_VERSION"));
    HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(version_file));
    std::map<std::string, std::string> parameters = pg::admin_session_settings(pg_version);
    // A missing library would lock the agent out, and with it the superuser who could correct the setting.
    parameters["session_preload_libraries"] = "";
    parameters.insert({{"user", "cloud_admin"}, {"database", database}, {"application_name", "compute_ctl"}});
    parameters["client_encoding"] = "SQL_ASCII";  // no conversion, whatever the database's owner has set
    HELIUM_TRY(connection.socket_->send(wire::encode_startup_packet(parameters)));
    HELIUM_TRY(connection.read_response(kLoginTimeout));
    return connection;
  };
  Result<PgConnection> connection = log_in();
  if (connection) return connection;
  return fail(ErrorCode::kUnavailable,
              fmt::format("could not connect to database {}: {}", database, connection.error().message));
}

// Sends a Terminate message, so that PostgreSQL does not count the session as abandoned.
PgConnection::~PgConnection() {
  if (socket_) (void)send_nonblocking(socket_->fd(), {wire::MessageWriter().begin('X').end().view()});
}

Result<PgConnection::Rows> PgConnection::query(const std::string& sql) {
  // If sending fails, reading the response reports why.
  (void)socket_->send(wire::MessageWriter().begin('Q').text(sql).end().view());
  Result<Rows> rows = read_response(std::nullopt);
  return rows ? std::move(rows)
              : fail(ErrorCode::kInternal, fmt::format("{}: {}", sql.substr(0, 60), rows.error().message));
}

Result<PgConnection::Rows> PgConnection::query_prepared(const std::string& name, const std::string& sql,
                                                        const std::string& arguments) {
  if (!prepared_.contains(name)) HELIUM_TRY(query(fmt::format("PREPARE {} AS {}", name, sql)));
  prepared_.insert(name);
  return query(fmt::format("EXECUTE {} ({})", name, arguments));
}

// Reads all messages up to ReadyForQuery.
Result<PgConnection::Rows> PgConnection::read_response(std::optional<Timeout> timeout) {
  Result<Rows> last = Rows();
  Rows rows;
  size_t result_bytes = 0;
  statement_error_.reset();
  while (true) {
    const auto received = socket_->receive(timeout);
    if (!received || !*received) return last ? fail(ErrorCode::kClosed, "PostgreSQL did not respond") : last;
    const auto [type, payload] = **received;
    if (type == 'Z') return last;
    if (type == 'C') last = std::exchange(rows, {});
    if (type == 'D') {
      if ((result_bytes += payload.size()) > kResultBytesMax) {
        socket_->shutdown();
        return fail(ErrorCode::kInternal, fmt::format("the query result is larger than {} MB", kResultBytesMax >> 20));
      }
      HELIUM_ASSIGN(rows.emplace_back(), wire::parse_data_row(payload));
    } else if (type == 'E') {
      HELIUM_ASSIGN(const wire::ErrorFields error, wire::parse_error_response(payload));
      const std::string text = error.detail.empty() ? error.message : error.message + "\nDETAIL:  " + error.detail;
      statement_error_ = error.severity == "ERROR" ? std::optional(text) : std::nullopt;
      last = fail(ErrorCode::kInternal, fmt::format("{}:  {}", error.severity, text));
    }
  }
}

}  // namespace helium::agent
