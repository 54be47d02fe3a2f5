#include "proxy/routing/point_in_time.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/pg/server_roles.h"

namespace helium::proxy {
namespace {

constexpr size_t kAccessMessageBytes = 64 << 10;

// What one server reports about the role and the database of a session.
struct Access {
  std::string database_oid;
  bool is_owner = false;
  bool is_superuser = false;       // also true for a member of a superuser role
  bool uses_server_files = false;  // a member of a predefined role with access to the server's files or programs
  bool is_replication = false;
};

constexpr const char* kReadAccess = R"(
  SELECT oid, pg_has_role(session_user, datdba, 'USAGE'),
         EXISTS (SELECT FROM pg_roles r WHERE r.rolsuper AND pg_has_role(session_user, r.oid, 'MEMBER')),
         pg_has_role(session_user, 'pg_execute_server_program', 'MEMBER')
           OR pg_has_role(session_user, 'pg_read_server_files', 'MEMBER')
           OR pg_has_role(session_user, 'pg_write_server_files', 'MEMBER'),
         EXISTS (SELECT FROM pg_stat_get_wal_senders() WHERE pid = pg_backend_pid())
  FROM pg_database WHERE datname = current_database())";

// Returns the startup parameters for the proxy's own session that queries the role's privileges (kReadAccess). They
// override the default settings of the role and the database, and omit the client's settings, because any of those
// could change the result of the query.
StartupParameters parameters_for_check(const Greeting& greeting) {
  StartupParameters parameters{{"user", greeting.role},
                               {"database", greeting.database},
                               {"application_name", "helium_proxy"},
                               {"search_path", "pg_catalog"},
                               {"statement_timeout", "0"},
                               {"default_transaction_isolation", "read committed"}};
  for (const auto& parameter : greeting.parameters) {
    if (parameter.first == "replication") parameters.push_back(parameter);
  }
  return parameters;
}

// Logs in to `target` as the client, runs one query, and waits until that backend has exited, so that it does not count
// against a CONNECTION LIMIT during the client's real login.
Task<ClientResult<Access>> read_access(Worker& worker, const Client& original, const Target& target) {
  Client client = original;
  client.greeting.target = target;
  client.greeting.parameters = parameters_for_check(client.greeting);
  HELIUM_CO_ASSIGN(const Backend backend, co_await log_in(worker, client));
  const AgentLink::BusyGuard busy(*backend.link);
  backend.stream->set_deadline(Clock::now() + worker.shared.wait_timeout());
  const Bytes request = wire::MessageWriter().begin('Q').text(kReadAccess).end().begin('X').end().take();
  co_await backend.stream->write(as_text(request));

  ClientResult<Access> access = refuse(kCannotConnectNow, "the endpoint's PostgreSQL server did not respond");
  while (true) {
    const ClientResult<Message> message = co_await backend.stream->read_message(kAccessMessageBytes);
    if (!message) co_return access;
    if (message->type == 'E') {
      const auto error = wire::parse_error_response(as_bytes(message->payload)).value_or(wire::ErrorFields());
      if (!error.sqlstate.empty())
        access = refuse(error.sqlstate, "could not check the role's privileges: " + error.message);
    } else if (message->type == 'D') {
      const auto row = wire::parse_data_row(as_bytes(message->payload));
      if (row && row->size() == 5)
        access = Access{(*row)[0], (*row)[1] == "t", (*row)[2] == "t", (*row)[3] == "t", (*row)[4] == "t"};
    }
  }
}

}  // namespace

Task<ClientResult<Backend>> log_in_at_point_in_time(Worker& worker, const Client& client) {
  const std::string role = printable(client.greeting.role), database = printable(client.greeting.database);
  // A followed branch has no primary to compare with. Its roles may read all its data, and its states have no
  // superusers.
  if (!client.route.roles.empty()) co_return co_await log_in(worker, client);
  Target primary;
  primary.id = client.route.roles_from;
  HELIUM_CO_ASSIGN(const Access current, co_await read_access(worker, client, primary));
  // Refuse replication connections. They accept BASE_BACKUP, which copies all databases, so the client could read the
  // past state of databases that it does not own.
  if (current.is_replication) {
    co_return refuse(kFeatureNotSupported, "replication connections to a point in time are not supported",
                     "Create a branch at that point in time, and connect to its endpoint.");
  }
  if (!current.is_owner && !client.route.past_for_all_roles) {
    co_return refuse(kInsufficientPrivilege,
                     fmt::format("only the owner of database \"{}\" may read it at a point in time", database),
                     "Log in as the owner, or set the project's point_in_time_access to all_roles.");
  }

  HELIUM_CO_ASSIGN(const Access past, co_await read_access(worker, client, client.greeting.target));
  if (past.database_oid != current.database_oid && !past.is_owner) {
    co_return refuse(
        kInsufficientPrivilege,
        fmt::format("at that time, the name \"{}\" belonged to a different database, which role \"{}\" did not own",
                    database, role));
  }
  if (past.is_superuser && !current.is_superuser) {
    co_return refuse(kNotAuthorized, fmt::format("role \"{}\" was a superuser at that time, but no longer is", role),
                     "Choose a later point in time, or log in as another role.");
  }
  if (past.uses_server_files && !current.uses_server_files) {
    co_return refuse(
        kNotAuthorized,
        fmt::format("role \"{}\" had access to server files or programs at that time, but no longer has", role),
        "Choose a later point in time, or log in as another role.");
  }
  const StartupParameters& requested = client.greeting.parameters;
  const bool may_only_read =
      std::ranges::count(requested, "helium.hides_secrets", &StartupParameters::value_type::first);
  if (!may_only_read || (!past.is_superuser && !past.uses_server_files)) co_return co_await log_in(worker, client);
  Client reader = client;
  for (auto& [name, value] : reader.greeting.parameters) {
    if (name == "user") value = pg::kReaderRole;
  }
  co_return co_await log_in(worker, reader);
}

}  // namespace helium::proxy
