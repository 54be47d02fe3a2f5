#include "common/pg/files/system_settings.h"

#include <cstdint>
#include <optional>

namespace helium::pg {
namespace {

// These do not use <cctype>, because inside PostgreSQL the locale is chosen by the user.
constexpr bool is_blank(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }
constexpr char lower_ascii(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

std::string to_lower_text(std::string_view text) {
  std::string result(text);
  for (char& c : result) c = lower_ascii(c);
  return result;
}

std::string_view trim_text(std::string_view text) {
  while (!text.empty() && is_blank(text.front())) text.remove_prefix(1);
  while (!text.empty() && is_blank(text.back())) text.remove_suffix(1);
  return text;
}

// Parses a boolean as PostgreSQL does. It accepts on, off, true, false, yes, no, 1, 0 and their unique prefixes.
std::optional<bool> parse_boolean(std::string_view value) {
  const std::string v = to_lower_text(trim_text(value));
  if (v.empty()) return {};
  const auto prefix_of = [&](std::string_view word) { return word.substr(0, v.size()) == v; };
  if (v == "1" || v == "on" || prefix_of("true") || prefix_of("yes")) return true;
  if (v == "0" || v == "of" || v == "off" || prefix_of("false") || prefix_of("no")) return false;
  return {};
}

enum class SettingRule : uint8_t {
  kManaged,   // Helium manages the setting, so the user must not set it at all.
  kMustBeOn,  // The value must be a true boolean.
  kMustBeOff,
  kMustEqual,  // The value must equal RestrictedSetting::value.
  kMustNotBe,  // The value must differ from RestrictedSetting::value.
};

struct RestrictedSetting {
  std::string_view name;
  SettingRule rule;
  std::string_view value;
  std::string_view reason;
};

// Settings that the user may not choose freely, because compute_ctl sets them, or because a wrong value could break the
// file layer (Helium's code that intercepts PostgreSQL's file I/O).
constexpr RestrictedSetting kRestrictedSettings[] = {
    {"port", SettingRule::kManaged, "", "the port is set by 'helium endpoint create'"},
    {"listen_addresses", SettingRule::kManaged, "", "Helium sets the endpoint's listen address"},
    {"unix_socket_directories", SettingRule::kManaged, "", "Helium puts the socket in the endpoint's directory"},
    {"data_directory", SettingRule::kManaged, "", "Helium manages the data directory"},
    {"config_file", SettingRule::kManaged, "", "Helium writes the configuration files at each start"},
    {"hba_file", SettingRule::kManaged, "", "Helium writes the configuration files at each start"},
    {"ident_file", SettingRule::kManaged, "", "Helium writes the configuration files at each start"},
    {"external_pid_file", SettingRule::kManaged, "", "Helium supervises the PostgreSQL process"},
    {"logging_collector", SettingRule::kManaged, "", "Helium writes the server log to the endpoint's postgres.log"},
    {"restart_after_crash", SettingRule::kMustBeOff, "", "Helium restarts the endpoint itself after a crash"},
    {"fsync", SettingRule::kMustBeOn, "", "Helium relies on it to make commits durable on the safekeepers"},
    {"wal_sync_method", SettingRule::kMustEqual, "fdatasync",
     "Helium relies on it to make commits durable on the safekeepers"},
    {"wal_level", SettingRule::kMustNotBe, "minimal", "Helium's storage needs every change to be WAL-logged"},
    {"debug_io_direct", SettingRule::kMustEqual, "", "direct I/O would bypass Helium's storage"},
    {"io_method", SettingRule::kMustNotBe, "io_uring", "io_uring would bypass Helium's storage"},
    {"file_copy_method", SettingRule::kMustNotBe, "clone", "cloning files would bypass Helium's storage"},
    {"restore_command", SettingRule::kMustEqual, "",
     "endpoints get their WAL from Helium's storage, not from an archive"},
    {"primary_conninfo", SettingRule::kMustEqual, "",
     "endpoints get their WAL from Helium's storage, not from another server"},
    {"primary_slot_name", SettingRule::kMustEqual, "",
     "endpoints get their WAL from Helium's storage, not from another server"},
    {"recovery_target", SettingRule::kMustEqual, "",
     "in Helium you recover to an earlier point by creating a branch at that point"},
    {"recovery_target_lsn", SettingRule::kMustEqual, "",
     "in Helium you recover to an earlier point by creating a branch at that point"},
    {"recovery_target_name", SettingRule::kMustEqual, "",
     "in Helium you recover to an earlier point by creating a branch at that point"},
    {"recovery_target_time", SettingRule::kMustEqual, "",
     "in Helium you recover to an earlier point by creating a branch at that point"},
    {"recovery_target_xid", SettingRule::kMustEqual, "",
     "in Helium you recover to an earlier point by creating a branch at that point"},
};

std::string describe_refusal(const RestrictedSetting& restriction, std::string_view value, std::string_view advice) {
  std::string text = "setting ";
  text += restriction.name;
  if (restriction.rule != SettingRule::kManaged) {
    text += " = '";
    text += value;
    text += '\'';
  }
  text += " is refused: ";
  text += restriction.reason;
  text += ". ";
  text += advice;
  return text + '.';
}

std::string check_restriction(const RestrictedSetting& restriction, std::string_view value) {
  switch (restriction.rule) {
    case SettingRule::kManaged: return describe_refusal(restriction, value, "Remove the setting");
    case SettingRule::kMustBeOn:
      return parse_boolean(value) == true ? ""
                                          : describe_refusal(restriction, value, "Remove the setting or set it to on");
    case SettingRule::kMustBeOff:
      return parse_boolean(value) == false
                 ? ""
                 : describe_refusal(restriction, value, "Remove the setting or set it to off");
    case SettingRule::kMustEqual: {
      if (to_lower_text(trim_text(value)) == restriction.value) return "";
      std::string advice = "Remove the setting";
      if (!restriction.value.empty()) (advice += " or set it to ") += restriction.value;
      return describe_refusal(restriction, value, advice);
    }
    case SettingRule::kMustNotBe:
      return to_lower_text(trim_text(value)) != restriction.value
                 ? ""
                 : describe_refusal(restriction, value, "Choose another value");
  }
  return "";
}

// Parses the part of a line after the name. It consists of an optional "=", a quoted or bare value, and an optional
// comment.
std::optional<std::string> parse_setting_value(std::string_view rest) {
  rest = trim_text(rest);
  if (!rest.empty() && rest.front() == '=') rest = trim_text(rest.substr(1));
  std::string value;
  if (rest.empty()) return {};
  if (rest.front() != '\'') {
    while (!rest.empty() && !is_blank(rest.front()) && rest.front() != '#') {
      value += rest.front();
      rest.remove_prefix(1);
    }
    if (value.empty()) return {};
  } else {
    bool closed = false;
    for (rest.remove_prefix(1); !rest.empty() && !closed; rest.remove_prefix(1)) {
      const char c = rest.front();
      if (c == '\'' && rest.size() > 1 && rest[1] == '\'') {
        value += '\'';
        rest.remove_prefix(1);
      } else if (c == '\'') {
        closed = true;
      } else if (c == '\\' && rest.size() > 1) {
        switch (rest[1]) {
          case 'n': value += '\n'; break;
          case 'r': value += '\r'; break;
          case 't': value += '\t'; break;
          case 'b': value += '\b'; break;
          case 'f': value += '\f'; break;
          default: value += rest[1];
        }
        rest.remove_prefix(1);
      } else {
        value += c;
      }
    }
    if (!closed) return {};
  }
  rest = trim_text(rest);
  if (!rest.empty() && rest.front() != '#') return {};
  return value;
}

constexpr bool is_name_character(char c) {
  return (lower_ascii(c) >= 'a' && lower_ascii(c) <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '$' ||
         c == '.' || static_cast<unsigned char>(c) >= 0x80;
}

}  // namespace

std::string setting_error(std::string_view name, std::string_view value) {
  const std::string lower_name = to_lower_text(name);
  for (const RestrictedSetting& restriction : kRestrictedSettings) {
    if (restriction.name == lower_name) return check_restriction(restriction, value);
  }
  return "";
}

std::string system_setting_error(std::string_view name, std::string_view value) {
  if (to_lower_text(name) == "full_page_writes")
    return "setting full_page_writes is refused: Helium turns it off because its storage has no torn pages. Remove the "
           "setting, or pass -c full_page_writes=on to 'helium endpoint create'.";
  return setting_error(name, value);
}

std::vector<SystemSetting> parse_system_settings(std::string_view text, std::vector<std::string>* unparsed_lines) {
  std::vector<SystemSetting> settings;
  while (!text.empty()) {
    const size_t newline = text.find('\n');
    const std::string_view line = trim_text(text.substr(0, newline));
    text.remove_prefix(newline == std::string_view::npos ? text.size() : newline + 1);
    if (line.empty() || line.front() == '#') continue;
    size_t name_size = 0;
    while (name_size < line.size() && is_name_character(line[name_size])) ++name_size;
    std::optional<std::string> value;
    if (name_size > 0) value = parse_setting_value(line.substr(name_size));
    if (value)
      settings.push_back({to_lower_text(line.substr(0, name_size)), std::move(*value)});
    else if (unparsed_lines != nullptr)
      unparsed_lines->emplace_back(line);
  }
  return settings;
}

std::string quote_setting(std::string_view value) {
  std::string quoted = "'";
  for (const char c : value) {
    switch (c) {
      case '\'': quoted += "''"; break;
      case '\\': quoted += "\\\\"; break;
      case '\n': quoted += "\\n"; break;
      case '\r': quoted += "\\r"; break;
      case '\t': quoted += "\\t"; break;
      default: quoted += c;
    }
  }
  return quoted + "'";
}

}  // namespace helium::pg
