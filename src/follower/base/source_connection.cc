#include "follower/base/source_connection.h"

#include <netdb.h>
#include <poll.h>
#include <sys/mman.h>
#include <unistd.h>
#include <algorithm>
#include <chrono>
#include <ranges>
#include <set>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include "common/base/threads/mutex.h"

namespace helium::follower {
namespace {

// Replaces the files that libpq would otherwise find in the home directory.
constexpr const char* kNoFile = "/nonexistent/file";

std::vector<std::string> split_at_commas(const std::string& text) {
  std::vector<std::string> parts;
  for (const auto part : std::views::split(text, ',')) parts.emplace_back(part.begin(), part.end());
  return parts;
}

Result<std::string> path_of_certificate(const std::string& pem) {
  static Mutex mutex;
  static std::map<std::string, int> files;
  const MutexLock lock(mutex);
  if (!files.contains(pem)) {
    const int file = ::memfd_create("ca", MFD_CLOEXEC);
    if (::write(file, pem.data(), pem.size()) != std::ssize(pem)) return fail_errno("store the certificate", errno);
    files[pem] = file;
  }
  return fmt::format("/proc/self/fd/{}", files.at(pem));
}

}  // namespace

Result<Parameters> source_parameters(const wire::SourceOptions& options) {
  const std::set<std::string> allowed{
      "host", "port", "user", "password", "dbname", "sslmode", "channel_binding", "target_session_attrs"};
  const char* const example =
      "Write it as postgresql://USER:PASSWORD@HOST:5432/DATABASE, and percent-encode special characters.";
  const std::unique_ptr<PQconninfoOption, void (*)(PQconninfoOption*)> parsed(
      PQconninfoParse(options.url.c_str(), nullptr), PQconninfoFree);
  if (!parsed) return fail(ErrorCode::kInvalid, "the source's URL is malformed", example);
  Parameters parameters;
  for (const PQconninfoOption* each = parsed.get(); each->keyword != nullptr; ++each) {
    if (each->val == nullptr || *each->val == '\0') continue;
    if (!allowed.contains(each->keyword))
      return fail(ErrorCode::kInvalid, fmt::format("the source's URL must not have the parameter '{}'", each->keyword),
                  fmt::format("It can have {}.", fmt::join(allowed, ", ")));
    parameters[each->keyword] = each->val;
  }
  // With an unescaped @ or / in the password, libpq takes a part of it for the host or the database, and errors would
  // show it.
  const std::vector<std::string> hosts = split_at_commas(parameters["host"]);
  const auto is_network_host = [](const std::string& host) {
    return !host.empty() && host.find_first_of("/@") == host.npos;
  };
  parameters.insert({{"port", "5432"}, {"dbname", "postgres"}});
  if (hosts.empty() || hosts.size() > 8 || !std::ranges::all_of(hosts, is_network_host) || parameters["user"].empty() ||
      parameters["port"].find_first_not_of("0123456789,") != std::string::npos)
    return fail(ErrorCode::kInvalid, "the source's URL needs a user, and one to eight hosts", example);
  parameters.insert(
      {{"sslmode", "verify-full"},
       {"target_session_attrs", hosts.size() > 1 ? "primary" : "any"},
       {"passfile", kNoFile},
       {"sslcert", kNoFile},
       {"sslkey", kNoFile},
       {"sslcrl", kNoFile},
       {"gssencmode", "disable"},
       {"application_name", "helium"},
       {"connect_timeout", "10"},
       {"keepalives_idle", "20"},
       {"keepalives_interval", "5"},
       {"keepalives_count", "3"},
       // The source itself ends the stream of a follower that hangs, because its shutdown would wait for it.
       {"options", "-c wal_sender_timeout=10s -c search_path=pg_catalog,pg_temp"}});
  parameters["sslrootcert"] =
      parameters["sslmode"].starts_with("verify") ? "/etc/ssl/certs/ca-certificates.crt" : kNoFile;
  if (!options.ca_certificate.empty()) {
    HELIUM_ASSIGN(parameters["sslrootcert"], path_of_certificate(options.ca_certificate));
  }
  return parameters;
}

std::vector<Parameters> each_host(const Parameters& parameters) {
  const std::vector<std::string> ports = split_at_commas(parameters.at("port"));
  std::vector<Parameters> hosts;
  for (const std::string& host : split_at_commas(parameters.at("host")))
    hosts.push_back(
        {{"host", host}, {"port", ports[std::min(hosts.size(), ports.size() - 1)]}, {"target_session_attrs", "any"}});
  return hosts;
}

std::vector<Parameters> each_address(const Parameters& parameters) {
  std::vector<Parameters> addresses;
  for (const Parameters& host : each_host(parameters)) {
    const addrinfo hints{.ai_socktype = SOCK_STREAM};
    addrinfo* found = nullptr;
    if (::getaddrinfo(host.at("host").c_str(), nullptr, &hints, &found) != 0) {
      addresses.push_back(host);
      continue;
    }
    for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
      char text[NI_MAXHOST] = "";
      ::getnameinfo(each->ai_addr, each->ai_addrlen, text, sizeof(text), nullptr, 0, NI_NUMERICHOST);
      addresses.emplace_back(host)["hostaddr"] = text;
    }
    ::freeaddrinfo(found);
  }
  return addresses;
}

bool proves_shutdown(std::string_view error) {
  constexpr std::string_view kFailed = " failed: ";
  const bool has_tried = error.contains(kFailed);
  while (error.contains(kFailed)) {
    error.remove_prefix(error.find(kFailed) + kFailed.size());
    if (!error.starts_with("Connection refused") && !error.starts_with("FATAL: the database system is shutting down"))
      return false;
  }
  return has_tried;
}

Result<SourceConnection> SourceConnection::open(const wire::SourceOptions& options, const Parameters& overrides) {
  HELIUM_ASSIGN(Parameters parameters, source_parameters(options));
  for (const auto& [name, value] : overrides) parameters[name] = value;
  std::vector<const char*> names, values;
  for (const auto& [name, value] : parameters) {
    names.push_back(name.c_str());
    values.push_back(value.c_str());
  }
  names.push_back(nullptr);
  values.push_back(nullptr);
  SourceConnection connection(PQconnectdbParams(names.data(), values.data(), /*expand_dbname=*/0));
  if (PQstatus(connection.get()) != CONNECTION_OK) return fail(connection.last_error());
  PQsetNoticeProcessor(connection.get(), [](void*, const char*) {}, nullptr);
  return connection;
}

Error SourceConnection::last_error() const {
  std::string text;
  for (const char each : std::string_view(PQerrorMessage(get()))) {
    if (static_cast<unsigned char>(each) > ' ')
      text += each;
    else if (!text.ends_with(' '))
      text += ' ';
  }
  if (text.ends_with(' ')) text.pop_back();
  return {ErrorCode::kUnavailable, text.empty() ? "the source sent an unexpected response" : text.substr(0, 1000)};
}

Result<bool> SourceConnection::receive(int timeout_ms) {
  pollfd socket{PQsocket(get()), POLLIN, 0};
  const bool has_input = socket.fd >= 0 && ::poll(&socket, 1, timeout_ms) > 0;
  if (PQconsumeInput(get()) == 0) return fail(last_error());
  return has_input;
}

Result<PgResult> SourceConnection::next_result(int timeout_ms) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(timeout_ms);
  while (PQisBusy(get())) {
    if (std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kUnavailable, "the source does not respond");
    HELIUM_TRY(receive(1000));
  }
  PgResult result(PQgetResult(get()), PQclear);
  if (!result || PQresultStatus(result.get()) != PGRES_FATAL_ERROR) return result;
  const char* const state = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
  sqlstate_ = state != nullptr ? state : "";
  return fail(last_error());
}

Result<Rows> SourceConnection::query(const std::string& sql, int columns) {
  sqlstate_.clear();
  if (PQsendQuery(get(), sql.c_str()) == 0) return fail(last_error());
  const Result<PgResult> result = next_result();
  if (result || !sqlstate_.empty()) (void)next_result();  // Reads the end of the response.
  if (!result) return fail(result.error());
  const PGresult* const table = result->get();
  if (PQnfields(table) < columns) return fail(last_error());
  Rows rows(PQntuples(table));
  for (int row = 0; row < PQntuples(table); ++row) {
    for (int column = 0; column < PQnfields(table); ++column) rows[row].emplace_back(PQgetvalue(table, row, column));
  }
  return rows;
}

Result<std::vector<std::string>> SourceConnection::query_row(const std::string& sql, int columns) {
  HELIUM_ASSIGN(Rows rows, query(sql, columns));
  if (rows.size() != 1) return fail(last_error());
  return std::move(rows[0]);
}

}  // namespace helium::follower
