// Examines a source with ordinary SQL, for both modes. It changes nothing there. Errors: those of SourceConnection.

#pragma once

#include "follower/base/source_connection.h"

namespace helium::follower {

// What a follower reads every few seconds.
struct SourceHealth {
  bool is_standby = false, has_checksums = false;
  bool is_synchronous = false;  // The server's commits would wait for a stream of Helium.
  bool has_slot = false, is_slot_lost = false;
  uint64_t retained_bytes = 0;
  std::vector<wire::SourceProblem> problems;
};
// `slot` may be empty.
Result<SourceHealth> read_health(SourceConnection& server, const std::string& slot);

Result<wire::SourceCatalog> read_catalog(SourceConnection& server);

// Fills in everything but the mode, the system identifier and what inspect_database() adds.
Result<wire::SourceCheck> inspect_server(SourceConnection& server);

// Adds the extensions, the collations and the unlogged tables of the connection's database.
Status inspect_database(SourceConnection& database, wire::SourceCheck& check);

// Returns true if this value of synchronous_standby_names matches the application name "helium". Pure.
bool matches_helium(std::string standby_names);

}  // namespace helium::follower
