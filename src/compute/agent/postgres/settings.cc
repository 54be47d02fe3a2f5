#include "compute/agent/postgres/settings.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <optional>
#include <string_view>
#include <thread>

#include "common/auth/identity.h"

namespace helium::agent {
namespace {

std::string lower(std::string_view text) {
  std::string result(text);
  std::ranges::transform(result, result.begin(), [](unsigned char c) { return std::tolower(c); });
  return result;
}

std::string_view trim(std::string_view text) {
  while (!text.empty() && std::isspace(static_cast<unsigned char>(text.front()))) text.remove_prefix(1);
  while (!text.empty() && std::isspace(static_cast<unsigned char>(text.back()))) text.remove_suffix(1);
  return text;
}

// PostgreSQL's spelling of booleans: on, off, true, false, yes, no, 1, 0 and unique prefixes.
std::optional<bool> parse_bool(std::string_view value) {
  const std::string v = lower(trim(value));
  if (v.empty()) return {};
  if (v == "1" || v == "on" || std::string_view("true").starts_with(v) || std::string_view("yes").starts_with(v)) {
    return true;
  }
  if (v == "0" || v == "of" || v == "off" || std::string_view("false").starts_with(v) ||
      std::string_view("no").starts_with(v)) {
    return false;
  }
  return {};
}

std::optional<int64_t> parse_number(std::string_view value) {
  const std::string_view text = trim(value);
  int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size()) return {};
  return number;
}

bool valid_name(std::string_view name) {
  if (name.empty() || name.size() > 200) return false;
  const auto letter = [](unsigned char c) { return std::isalpha(c) || c == '_' || c >= 0x80; };
  if (!letter(name.front()) || name.back() == '.') return false;
  return std::ranges::all_of(name,
                             [&](unsigned char c) { return letter(c) || std::isdigit(c) || c == '$' || c == '.'; });
}

constexpr int32_t kWalLevelReplica = 1;  // The values of PostgreSQL's enum WalLevel.
constexpr int32_t kWalLevelLogical = 2;

// Defaults that precede the user's settings in postgresql.conf. They are what initdb writes for this cluster, and what
// suits a compute.
constexpr std::pair<std::string_view, std::string_view> kDefaults[] = {
    {"max_connections", "100"},      {"shared_buffers", "128MB"}, {"dynamic_shared_memory_type", "posix"},
    {"min_wal_size", "80MB"},        {"datestyle", "iso, mdy"},   {"timezone", "Etc/UTC"},
    {"log_timezone", "Etc/UTC"},     {"lc_messages", "C.UTF-8"},  {"lc_monetary", "C.UTF-8"},
    {"lc_numeric", "C.UTF-8"},       {"lc_time", "C.UTF-8"},      {"default_text_search_config", "pg_catalog.english"},
    {"log_line_prefix", "%m [%p] "}, {"wal_level", "replica"},
};

}  // namespace

bool has_statistics_library(const std::string& pg_bin_dir) {
  return std::ranges::any_of(
      std::initializer_list<const char*>{"lib", "lib/postgresql", "lib64/pgsql"}, [&](const char* dir) {
        return ::access(fmt::format("{}/../{}/pg_stat_statements.so", pg_bin_dir, dir).c_str(), R_OK) == 0;
      });
}

Status check_user_setting(const std::string& name, const std::string& value) {
  if (!valid_name(name)) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not the name of a PostgreSQL setting", name));
  }
  if (value.find('\0') != std::string::npos) {
    return fail(ErrorCode::kInvalid, fmt::format("the value of setting {} contains a zero byte", name));
  }
  if (std::string refusal = pg::setting_error(name, value); !refusal.empty())
    return fail(ErrorCode::kInvalid, std::move(refusal));
  return {};
}

Status check_saved_setting(const pg::SystemSetting& saved) {
  if (!valid_name(saved.name))
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not the name of a PostgreSQL setting", saved.name));
  if (std::string refusal = pg::system_setting_error(saved.name, saved.value); !refusal.empty())
    return fail(ErrorCode::kInvalid, std::move(refusal));
  return {};
}

namespace {

// A numeric setting for which the timeline requires a minimum.
struct Minimum {
  std::string name;
  int64_t configured = 0;          // The user's value, or else PostgreSQL's default.
  bool is_from_auto_conf = false;  // The value is from postgresql.auto.conf, which overrides postgresql.conf.
  int64_t required = 0;
  const char* what = "";
};

std::vector<Minimum> minimums_of(const SettingsInput& input) {
  std::vector<Minimum> minimums = {
      {"max_prepared_transactions", 0, false, input.minimums.prepared_transactions, "prepared transactions"},
      {"max_replication_slots", 10, false, input.minimums.replication_slots, "replication slots"},
  };
  if (input.pg_version >= 18)
    minimums.push_back(
        {"max_active_replication_origins", 10, false, input.minimums.replication_origins, "replication origins"});
  else if (input.minimums.replication_origins > input.minimums.replication_slots)
    minimums.back() = {"max_replication_slots", 10, false, input.minimums.replication_origins, "replication origins"};
  if (input.mode != EndpointMode::kStandby) return minimums;
  const pg::ServerLimits default_limits = {100, 8, 10, 0, input.pg_version >= 19 ? 128 : 64};
  // Drop the minimum for max_prepared_transactions. The loop below adds the primary's value, which is high enough.
  minimums.erase(minimums.begin());
  for (size_t i = 0; i < default_limits.size(); ++i)
    minimums.push_back({pg::kServerLimitNames[i], default_limits[i], false, input.minimums.primary_limits[i],
                        "as the primary's limit"});
  return minimums;
}

// Returns the settings that keep a read-only endpoint in recovery, and make a standby stream from its agent.
std::map<std::string, std::string> recovery_settings(const SettingsInput& input) {
  if (input.mode == EndpointMode::kPrimary) return {};
  std::map<std::string, std::string> settings = {
      {"hot_standby", "on"}, {"recovery_target_timeline", "current"}, {"wal_retrieve_retry_interval", "1d"}};
  if (input.pg_version <= 15) settings["promote_trigger_file"] = "";
  if (input.mode == EndpointMode::kStatic) return settings;
  // The walreceiver runs in pgdata, so this host and port name the agent's Unix socket kRelaySocket in the parent
  // directory.
  settings["primary_conninfo"] = "host=/proc/self/cwd/.. port=1 user=cloud_admin";
  settings["wal_retrieve_retry_interval"] = "100ms";
  settings["wal_receiver_status_interval"] = "1s";
  settings["wal_receiver_timeout"] = "0";
  settings["wal_receiver_create_temp_slot"] = "off";
  return settings;
}

// Returns true if a comma-separated list, such as shared_preload_libraries, contains the name.
bool has_name(std::string_view list, std::string_view name) {
  while (!list.empty()) {
    const size_t comma = list.find(',');
    std::string_view each = trim(list.substr(0, comma));
    if (each.size() > 1 && each.front() == '"' && each.back() == '"') each = each.substr(1, each.size() - 2);
    if (each == name) return true;
    list.remove_prefix(comma == std::string_view::npos ? list.size() : comma + 1);
  }
  return false;
}

// The effective values of those user and ALTER SYSTEM settings that the agent needs to know.
struct Effective {
  std::vector<Minimum> minimums;
  std::string io_method = "worker";
  std::string preloaded;
  bool cron_workers_chosen = false;
  bool wal_level_from_auto_conf = false;
};

Status apply_setting(const std::string& name, const std::string& value, bool is_from_auto_conf, PgSettings& result,
                     Effective& effective) {
  if (const auto minimum = std::ranges::find(effective.minimums, name, &Minimum::name);
      minimum != effective.minimums.end()) {
    const std::optional<int64_t> number = parse_number(value);
    if (!is_from_auto_conf && (!number || *number < 0)) {
      return fail(ErrorCode::kInvalid, fmt::format("setting {} = '{}' must be a non-negative integer", name, value));
    }
    // If the agent cannot parse an ALTER SYSTEM value, it assumes 0, so the required minimum overrides the value.
    minimum->configured = number.value_or(0);
    minimum->is_from_auto_conf = is_from_auto_conf;
  } else if (name == "full_page_writes") {
    const std::optional<bool> on = parse_bool(value);
    if (!on) return fail(ErrorCode::kInvalid, fmt::format("setting {} = '{}' is not a boolean", name, value));
    result.full_page_writes = *on;
  } else if (name == "wal_level") {
    result.wal_level = lower(trim(value)) == "logical" ? kWalLevelLogical : kWalLevelReplica;
    effective.wal_level_from_auto_conf = is_from_auto_conf;
  } else if (name == "archive_mode") {
    result.archives = parse_bool(value).value_or(true);  // The only valid non-boolean value is "always".
  } else if (name == "summarize_wal") {
    result.summarizes = parse_bool(value).value_or(false);
  } else if (name == "hot_standby_feedback") {
    result.sends_feedback = parse_bool(value).value_or(false);
  } else if (name == "io_method") {
    effective.io_method = value;  // PostgreSQL validates the value.
  } else if (name == "shared_preload_libraries") {
    effective.preloaded = value;
  } else if (name == "cron.use_background_workers") {
    effective.cron_workers_chosen = true;
  }
  return {};
}

}  // namespace

Result<PgSettings> make_settings(const SettingsInput& input) {
  PgSettings result;
  std::string& conf = result.postgresql_conf;
  conf = "# Written by compute_ctl at each start. To change a setting: helium endpoint set NAME -c name=value\n"
         "# The settings that Helium requires are passed on the command line, so this file is also safe for a\n"
         "# server that is started from a base backup.\n\n";
  for (const auto& [name, value] : kDefaults) conf += fmt::format("{} = {}\n", name, pg::quote_setting(value));

  conf += fmt::format("max_wal_size = {}MB\n", input.max_wal_bytes >> 20);
  conf += "\n"
          "# Storage is remote, and serves many reads concurrently\n"
          "effective_io_concurrency = 64\n"
          "maintenance_io_concurrency = 64\n";
  // Each I/O worker performs only one read at a time, so many workers are needed to read from storage concurrently.
  // PostgreSQL 19 can add workers as the load grows, but only one at a time, and reads are most frequent after a start.
  const unsigned io_workers = std::clamp(4 * std::thread::hardware_concurrency(), 8u, 32u);
  if (input.pg_version >= 19)
    conf += fmt::format("io_min_workers = {0}\nio_max_workers = {0}\n", io_workers);
  else if (input.pg_version == 18)
    conf += fmt::format("io_workers = {}\n", io_workers);
  // PostGIS enables no format by default, and only a superuser can change that. These formats name no other files.
  conf += "\n# The image formats of postgis_raster\npostgis.gdal_enabled_drivers = 'GTiff PNG JPEG'\n";
  conf += "\n# Send the WAL of a bulk load while more is being written\nwal_writer_delay = 10ms\n";
  // Autovacuum restarts its schedule at each start, and needs one autovacuum_naptime to visit every database. Shorten
  // that time if the endpoint could be suspended sooner.
  if (input.suspend_timeout_seconds > 0 && input.suspend_timeout_seconds < 120) {
    conf += fmt::format("\n"
                        "# Let autovacuum visit every database before the endpoint is suspended\n"
                        "autovacuum_naptime = {}s\n",
                        std::max(1, static_cast<int>(input.suspend_timeout_seconds / 2)));
  }
  conf += "\n# Settings of the endpoint\n";
  Effective effective;
  effective.minimums = minimums_of(input);
  for (const auto& [name, value] : input.user) {
    HELIUM_TRY(check_user_setting(name, value));
    const std::string key = lower(name);
    HELIUM_TRY(apply_setting(key, value, false, result, effective));
    if (key != "full_page_writes") conf += fmt::format("{} = {}\n", key, pg::quote_setting(value));
  }
  result.auto_conf = "# Do not edit this file manually!\n# It will be overwritten by the ALTER SYSTEM command.\n";
  for (const pg::SystemSetting& saved : input.saved) {
    HELIUM_TRY(check_saved_setting(saved));
    HELIUM_TRY(apply_setting(saved.name, saved.value, true, result, effective));
    result.auto_conf += fmt::format("{} = {}\n", saved.name, pg::quote_setting(saved.value));
  }

  const auto force = [&](std::string_view name, std::string_view value) {
    result.command_line.push_back("-c");
    result.command_line.push_back(fmt::format("{}={}", name, value));
  };
  for (const auto& [name, value] : recovery_settings(input)) {
    if (const auto user_value = input.user.find(name); user_value != input.user.end() && user_value->second != value) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("setting {} is not allowed, because Helium manages the recovery of"
                              " a read-only endpoint",
                              name),
                  "Remove the setting.");
    }
    force(name, value);
  }
  for (const Minimum& minimum : effective.minimums) {
    for (size_t i = 0; i < result.limits.size(); ++i) {
      if (minimum.name == pg::kServerLimitNames[i])
        result.limits[i] = static_cast<int32_t>(std::max(minimum.configured, minimum.required));
    }
    if (minimum.configured >= minimum.required) continue;
    conf += fmt::format("\n# The timeline has {} {}\n{} = {}\n", minimum.required, minimum.what, minimum.name,
                        minimum.required);
    if (minimum.is_from_auto_conf) force(minimum.name, std::to_string(minimum.required));
  }
  if (input.minimums.logical_decoding && result.wal_level < kWalLevelLogical) {
    conf += "\n# The timeline has logical replication slots\nwal_level = 'logical'\n";
    if (effective.wal_level_from_auto_conf) force("wal_level", "logical");
    result.wal_level = kWalLevelLogical;
  }
  // By default, pg_cron runs a job by connecting to the port stored in cron.job. A branch inherits the port of its
  // parent's endpoint there, so its jobs would run on the parent. Background workers run them locally instead.
  if (has_name(effective.preloaded, "pg_cron") && !effective.cron_workers_chosen) {
    conf += "\n"
            "# Run jobs on this server, regardless of the host and port in cron.job\n"
            "cron.use_background_workers = on\n";
  }

  if (input.preloads_statistics && !has_name(effective.preloaded, "pg_stat_statements")) {
    const bool has_others = !trim(effective.preloaded).empty();
    force("shared_preload_libraries", (has_others ? effective.preloaded + "," : "") + "pg_stat_statements");
  }
  // A read-only endpoint counts only its own statements. The saved ones may be those of the branch's parent, with its
  // passwords in their text.
  if (input.preloads_statistics && input.mode != EndpointMode::kPrimary) force("pg_stat_statements.save", "off");

  force("port", std::to_string(input.pg_address.port));
  force("listen_addresses", input.pg_address.host);
  force("unix_socket_directories", "../sock");
  force("fsync", "on");
  force("full_page_writes", result.full_page_writes ? "on" : "off");
  force("wal_sync_method", "fdatasync");
  force("restart_after_crash", "off");
  force("wal_init_zero", "off");
  force("wal_recycle", "off");
  force("logging_collector", "off");
  if (input.mode != EndpointMode::kPrimary) {  // Only a primary can save the progress of archiving and summarizing.
    force("archive_mode", "off");
    if (input.pg_version >= 17) force("summarize_wal", "off");
  }
  if (input.pg_version >= 18) force("io_method", effective.io_method);
  return result;
}

std::string make_pg_hba() {
  const std::string head = "# Written by compute_ctl at each start.\n";
  if (auth::is_enabled()) return head + "host all,replication all all scram-sha-256\n";
  return head + "host all,replication all 127.0.0.1/32 trust\nhost all,replication all ::1/128 trust\n";
}

std::string make_socket_hba(bool trusts_proxy) {
  return fmt::format("local all,replication cloud_admin trust\nlocal all,replication all {}\n",
                     trusts_proxy ? "trust" : "scram-sha-256");
}

std::string make_backup_pg_hba() {
  return "# For a server that is started from a base backup. The endpoint itself does not read this file.\n"
         "local all all peer\n"
         "host all all 127.0.0.1/32 scram-sha-256\n"
         "host all all ::1/128 scram-sha-256\n"
         "local replication all peer\n"
         "host replication all 127.0.0.1/32 scram-sha-256\n"
         "host replication all ::1/128 scram-sha-256\n";
}

}  // namespace helium::agent
