// The *target* is the database in Helium that receives the source's schema and rows.
//
// A superuser creates that database and the roles, from quoted names. Everything else runs as helium_applier. That role
// bypasses row-level security, and is a member of the source's roles, which are all ordinary here.
// Errors: those of the sessions.

#pragma once

#include <string>
#include "common/base/lsn.h"
#include "follower/logical/sessions.h"
#include "common/wire/source/source_times.h"

namespace helium::follower::logical {

// The one row of helium.source_state. It commits together with the rows that it describes.
struct TargetState {
  Lsn position{};  // The target has the commits of the source before it. It is 0 before the first copy.
  std::string schema_version{}, tables{}, catalog{};  // The source's schema at that position. The catalog is JSON.
  std::string server_start{};                         // When the source had started.
  int64_t verified_at = 0;                            // In Unix seconds.
  // These are lists of names for the user.
  std::string omitted{}, different{}, repaired{};
  // The OIDs, each in parentheses, of the tables whose generated columns get other values here than the source has.
  std::string miscomputed{};
  int64_t complete_until = 0;  // The rows have all commits of the source before this time, in Unix milliseconds.

  void add_miscomputed(uint32_t oid) { miscomputed += "(" + std::to_string(oid) + ")"; }
  bool is_miscomputed(uint32_t oid) const { return miscomputed.contains("(" + std::to_string(oid) + ")"); }
};

// Creates the source's roles and memberships, without passwords. `admin` is a superuser's way to the target's server.
// Returns the quoted name of the role that owns the target.
Result<std::string> copy_roles(Session& source, const Parameters& admin);

// Creates the target if necessary, ends the session of an earlier follower, and logs in.
Result<SessionPointer> open_target(Session& source, const Parameters& admin);

// Returns what the API shows for the followed branch.
Result<wire::SourceCatalog> read_roles_and_database(Session& target);

Result<TargetState> read_state(Session& target);
// Records which commits of the source the open transaction has.
Status write_source_times(Session& target, const wire::SourceTimes& times);
// These end the open transaction, and then update `state`. They return kFenced if the stored position is not that of
// `state`.
Status commit_position(Session& target, TargetState& state, Lsn position, int64_t complete_until);
Status commit_state(Session& target, TargetState& state, TargetState next, int64_t complete_until);

}  // namespace helium::follower::logical
