// Settings: the configuration that a compute's PostgreSQL runs with, from four sources.
//
//   defaults  what initdb would have written (postgresql.conf, first)
//   user      the endpoint's settings (postgresql.conf, behind the defaults, so that they win)
//   kept      what ALTER SYSTEM set in earlier lives (postgresql.auto.conf, which wins over postgresql.conf)
//   forced    what the file layer depends on (the command line, so that neither the file, nor ALTER SYSTEM, nor a
//             reload can change it)
//
// What stands in the files is safe for a stock server, since a base backup carries them away (and pg_hba.conf with them).
// A user's setting that would break the file layer is refused with the reason; one that is merely too low for the
// timeline is raised (rules.md 27). Names that PostgreSQL does not know are refused by PostgreSQL itself (settings_trial.h).
// Ownership: plain values. Errors: kInvalid: text for the user, which says what to do. Threads: pure.

#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/result.h"
#include "io/net.h"
#include "pg/control_file.h"
#include "pg/system_settings.h"
#include "wire/endpoint_mode.h"

namespace helium::compute {

// Where a standby's agent serves WAL, in the endpoint's folder (wal_relay.h).
inline constexpr const char* kRelaySocket = ".s.PGSQL.1";

// What the timeline demands.
struct SettingFloors {
  int32_t replication_origins = 0;    // with progress at the start; they must all find a place
  int32_t replication_slots = 0;
  bool logical_decoding = false;      // one of them is logical
  int32_t prepared_transactions = 0;  // two-phase files at the start: they must all be recovered
  pg::ServerLimits of_primary{};      // for a standby
};

struct SettingsInput {
  std::map<std::string, std::string> user;  // names in lower case
  std::vector<pg::SystemSetting> kept;      // of ALTER SYSTEM; each has passed check_kept_setting
  int pg_version = 15;
  HostPort pg_address;
  SettingFloors floors;
  EndpointMode mode = EndpointMode::kPrimary;
  uint64_t max_wal_bytes = uint64_t{1} << 30;  // default of max_wal_size: what the disk has room for
  double suspend_timeout_seconds = 0;          // 0: the endpoint never sleeps
};

struct PgSettings {
  std::string postgresql_conf;            // the file's text
  std::string auto_conf;                  // postgresql.auto.conf's
  std::vector<std::string> command_line;  // "-c", "name=value", …
  bool full_page_writes = false;          // these two go into the synthetic checkpoint
  int32_t wal_level = 1;                  // 1 replica, 2 logical
  pg::ServerLimits limits{};              // of a standby
  bool archives = false;
  bool summarizes = false;
  bool sends_feedback = false;            // hot_standby_feedback
};

// Refuses a setting by name or value; the message is one line that says what to do.
Status check_user_setting(const std::string& name, const std::string& value);

// The same for one of ALTER SYSTEM's.
Status check_kept_setting(const pg::SystemSetting& kept);

Result<PgSettings> make_settings(const SettingsInput& input);

// The endpoint's pg_hba.conf, outside the data directory: SCRAM; with authentication off, trust for this machine.
std::string make_pg_hba();
// Its lines for the Unix socket, which only Helium can reach.
std::string make_socket_hba(bool trusts_proxy);
// The one inside, which only a base backup's server reads: passwords, or the user of the operating system.
std::string make_backup_pg_hba();

}  // namespace helium::compute
