#include "cli/offline/bundle/redaction.h"

#include <algorithm>
#include <cctype>
#include "common/base/text/json.h"
#include "common/state/json_documents.h"

namespace helium::cli {
namespace {

constexpr std::string_view kRemoved = "[removed]";

// The beginnings of the messages that describe the server. Any values in them are in double quotes.
constexpr std::string_view kServerMessages[] = {"aborting any active",
                                                "all server processes",
                                                "archive recovery",
                                                "autovacuum launcher",
                                                "background worker",
                                                "canceling statement",
                                                "canceling autovacuum",
                                                "checkpoint complete",
                                                "checkpoint starting",
                                                "checkpointer process",
                                                "checkpoints are occurring",
                                                "client backend (PID",
                                                "consistent recovery state",
                                                "could not access status",
                                                "could not bind",
                                                "could not create shared",
                                                "could not extend file",
                                                "could not fdatasync",
                                                "could not fork",
                                                "could not fsync",
                                                "could not load library",
                                                "could not locate",
                                                "could not map",
                                                "could not open file",
                                                "could not read block",
                                                "could not read from",
                                                "could not resize shared",
                                                "could not send data",
                                                "could not serialize access",
                                                "could not write block",
                                                "could not write to",
                                                "database is not accepting",
                                                "database system",
                                                "deadlock detected",
                                                "duplicate key value",
                                                "entering standby mode",
                                                "found xmin",
                                                "invalid page in block",
                                                "invalid record length",
                                                "invalid value for parameter",
                                                "listening on",
                                                "logical replication",
                                                "missing chunk number",
                                                "out of memory",
                                                "out of shared memory",
                                                "page verification failed",
                                                "password authentication failed",
                                                "received fast shutdown",
                                                "received immediate shutdown",
                                                "received SIGHUP",
                                                "received smart shutdown",
                                                "redo done",
                                                "redo starts",
                                                "remaining connection slots",
                                                "restartpoint",
                                                "server process (PID",
                                                "shutting down",
                                                "sorry, too many clients",
                                                "starting PostgreSQL",
                                                "startup process",
                                                "syntax error at",
                                                "terminating any other",
                                                "terminating connection",
                                                "the database system",
                                                "unexpected data beyond EOF",
                                                "unrecognized configuration parameter",
                                                "xlog flush request"};

bool starts_with_any(std::string_view text, std::initializer_list<std::string_view> prefixes) {
  return std::ranges::any_of(prefixes, [&](std::string_view each) { return text.starts_with(each); });
}

bool ends_with_any(std::string_view text, std::initializer_list<std::string_view> suffixes) {
  return std::ranges::any_of(suffixes, [&](std::string_view each) { return text.ends_with(each); });
}

std::string_view take_text_line(std::string_view& text) {
  const std::string_view line = text.substr(0, text.find('\n'));
  text.remove_prefix(std::min(text.size(), line.size() + 1));
  return line;
}

bool is_name_of_secret(std::string name) {
  for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return ends_with_any(
      name, {"password", "secret", "token", "ticket", "verifier", "authorization", "cookie", "signature", "_key"});
}

bool is_secret_field(const std::string& name) {
  return is_name_of_secret(name) ||
         ends_with_any(name, {"input", "annotation", "request_digest", "query", "sql", "statement"});
}

bool is_quantity_or_switch(std::string_view value) {
  const std::string_view unit = value.substr(std::min(value.size(), value.find_first_not_of("-.0123456789")));
  constexpr std::string_view kUnits[] = {"", "on", "off", "kB", "MB", "GB", "TB", "ms", "s", "min", "h", "d"};
  return value.size() <= 8 && std::ranges::count(kUnits, unit) > 0;
}

// Returns true if the line has a label of PostgreSQL, such as "ERROR:  ". Only a known message remains after it.
bool remove_postgres_message(std::string& line) {
  const size_t colon = line.find(":  ");
  if (colon == line.npos) return false;
  const std::string_view label = std::string_view(line).substr(0, colon),
                         message = std::string_view(line).substr(colon + 3);
  const bool is_known =
      ends_with_any(label, {"LOG", "WARNING", "ERROR", "FATAL"}) && !message.contains(":  ") &&
      std::ranges::any_of(kServerMessages, [&](std::string_view each) { return message.starts_with(each); });
  if (!is_known && !label.ends_with("PANIC")) line.replace(colon + 3, line.npos, kRemoved);
  return true;
}

// PostgreSQL shows values in double quotes, or as in "Key (id)=(7)". It does not escape them, so their end is unknown.
// The paths of its own files remain.
void remove_quoted_values(std::string& line) {
  size_t quote = line.find('"');
  if (quote != line.npos && std::ranges::count(line, '"') == 2 &&
      starts_with_any(line.substr(quote + 1), {"base/", "global/", "pg_wal/", "pg_xact/"}))
    quote = line.npos;
  if (const size_t first = std::min(quote, line.find(")=(")); first != line.npos)
    line.replace(first, line.npos, kRemoved);
}

// Leaves the scheme and the host of each URL, and the paths of Helium's own APIs. The path of a webhook can be a
// secret.
void remove_url_secrets(std::string& line) {
  for (size_t at = 0; (at = line.find("://", at)) != line.npos;) {
    const bool is_plain_http = std::string_view(line).substr(0, at).ends_with("http");
    at += 3;
    std::string url = line.substr(at, line.find(' ', at) - at);
    const size_t size = url.size();
    if (const size_t user_end = url.rfind('@'); user_end != url.npos) url.replace(0, user_end, kRemoved);
    size_t end = url.find_first_of("/?#");
    if (end != url.npos && is_plain_http && starts_with_any(url.substr(end), {"/v1/", "/api/v2", "/metrics"}))
      end = url.find_first_of("?#");
    if (end != url.npos) url.replace(end + 1, url.npos, kRemoved);
    line.replace(at, size, url);
  }
}

// Removes the rest of the line after text such as "password=", "PASSWORD '" or "Authorization:".
void remove_named_secrets(std::string& line) {
  constexpr size_t kNameBytesMax = 20;
  for (size_t at = 0; (at = line.find_first_of("=:'", at)) != line.npos; ++at) {
    std::string name = line.substr(at - std::min(at, kNameBytesMax), std::min(at, kNameBytesMax));
    name.erase(name.find_last_not_of(' ') + 1);
    if (!is_name_of_secret(name)) continue;
    line.replace(at + 1, line.npos, kRemoved);
    return;
  }
}

// Returns true if the word has the prefix of a kind of secret, or looks random. Ids have at most 32 hex digits.
bool is_generated_secret(std::string_view word) {
  if (word.size() < 12) return false;
  for (const char* prefix : {"helium1_", "helium2_", "helium_join_", "helium-key-", "whsec_", "npg_", "SCRAM-SHA-256$",
                             "eyJ", "AKIA", "ASIA"}) {
    if (word.contains(prefix)) return true;
  }
  size_t length = 0, upper = 0, lower = 0;
  for (const unsigned char c : word) {
    length += 1;
    upper += std::isupper(c) != 0;
    lower += std::islower(c) != 0;
    if (std::isalnum(c) == 0) length = upper = lower = 0;
    if ((length >= (upper > 0 ? 24u : 33u) && lower > 0) || (length >= 12 && upper >= 4 && lower >= 3)) return true;
  }
  return false;
}

std::string without_generated_secrets(std::string_view line) {
  std::string result;
  while (!line.empty()) {
    const std::string_view word = line.substr(0, std::max<size_t>(1, line.find_first_of(" '(),")));
    result += is_generated_secret(word) ? kRemoved : word;
    line.remove_prefix(word.size());
  }
  return result;
}

}  // namespace

std::string Redactor::plain_text(std::string_view text, Source source) const {
  std::string result;
  bool is_in_pem = false;
  while (!text.empty()) {
    const bool has_line_break = text.contains('\n');
    std::string line(take_text_line(text));
    is_in_pem |= source == Source::kHelium && line.contains("-----BEGIN");
    if (std::exchange(is_in_pem, is_in_pem && !line.contains("-----END")) || line.starts_with('\t')) continue;
    for (const std::string& secret : secrets_) {
      for (size_t at = 0; !secret.empty() && (at = line.find(secret, at)) != line.npos; at += kRemoved.size())
        line.replace(at, secret.size(), kRemoved);
    }
    // An error of Helium can end with lines from PostgreSQL.
    if (remove_postgres_message(line)) {
      source = Source::kPostgres;
    } else if (source == Source::kPostgres && !starts_with_any(line, {"libhelium_vfs: ", "TRAP: "})) {
      line = kRemoved;
    }
    if (line.contains("last lines of its log")) source = Source::kPostgres;
    remove_quoted_values(line);
    remove_url_secrets(line);
    remove_named_secrets(line);
    result += without_generated_secrets(line) + (has_line_break ? "\n" : "");
  }
  return result;
}

std::string Redactor::daemon_log(std::string_view log) const {
  std::string result, plain_lines;
  while (!log.empty()) {
    const std::string_view line = take_text_line(log);
    // The entries of Helium begin with the time, and those of etcd with the level.
    nlohmann::json entry =
        line.starts_with("{\"ts\":") || line.starts_with("{\"level\":") ? try_parse_json(line) : nlohmann::json();
    if (entry.is_object()) {
      result += plain_text(std::exchange(plain_lines, ""), Source::kHelium);
      result += json_text(document(std::move(entry))) + "\n";
    } else {
      plain_lines.append(line).push_back('\n');
    }
  }
  return result + plain_text(plain_lines, Source::kHelium);
}

nlohmann::json Redactor::document(nlohmann::json value) const {
  if (value.is_string()) return plain_text(value.get<std::string>(), Source::kHelium);
  if (!value.is_structured()) return value;
  for (const auto& field : value.items()) {
    nlohmann::json& content = field.value();
    if (is_secret_field(field.key()) && (content.is_string() || content.is_structured()) && content != "")
      content = kRemoved;
    if (field.key().ends_with("settings") && content.is_object()) {
      for (nlohmann::json& setting : content) {
        if (setting.is_string() && !is_quantity_or_switch(setting.get<std::string>())) setting = kRemoved;
      }
    }
    content = document(std::move(content));
  }
  return value;
}

}  // namespace helium::cli
