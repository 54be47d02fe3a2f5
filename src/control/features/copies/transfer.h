// Builds a new root timeline for a copy or an upgrade: helium_transfer writes a PostgreSQL cluster, and the pageserver
// imports it. The functions block. The caller must not hold the cluster lock.

#pragma once

#include <nlohmann/json.hpp>

#include "control/clients/imports.h"

namespace helium::control {

struct Transfer {
  std::vector<std::string> arguments;
  nlohmann::json input;
  const char* result_field;  // The field of the program's report that has the result.
  Error if_killed, if_disk_is_full;
  // `on_poll` gets the new lines of the program's stderr, newest first. If it fails, the program is killed.
  Timeout poll_interval;
  std::function<Status(const std::vector<std::string>&)> on_poll;
  bool default_sigpipe = false;  // as in process::SpawnOptions
};

// Runs helium_transfer, which must leave its cluster in DIR/work/new, and returns its result.
Result<nlohmann::json> run_transfer(const state::Cluster& cluster, const clients::ImportDir& dir,
                                    const Transfer& transfer);
// Returns the result or the error that helium_transfer has printed, or `if_missing` if there is neither. Does no I/O.
Result<nlohmann::json> decode_transfer_report(const std::string& text, const char* field, const Error& if_missing);
// Calls store_import() for that cluster, stores the timeline's system id, and returns its start LSN.
Result<Lsn> import_transferred(state::Cluster& cluster, const clients::ImportDir& dir,
                               const std::function<bool()>& is_canceled,
                               const std::function<void(const std::string&)>& on_progress);
// Ends the import of a timeline and removes its directory. Logs a failure.
void remove_import_files(state::Cluster& cluster, const TenantTimelineId& id, bool may_have_servers);

}  // namespace helium::control
