// The orders that the control plane sends to a node about its endpoints, and the node's replies, as plain values.
// docs/protocols/computes.md describes them. A reader ignores unknown fields. The functions are pure.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/base/text/fields.h"
#include "node/limits/endpoint_groups.h"

namespace helium::node {

inline constexpr const char* kComputeOrderPath = "/v1/compute_order";

BOOST_DEFINE_ENUM_CLASS(ComputeAction, kUnknown,
                        kList,     // Lists the node's assignments.
                        kStart,    // Saves the assignment, and launches the agent unless it runs.
                        kUpdate,   // Replaces the registration or the credentials of the assignment.
                        kWait,     // Waits a short time for PostgreSQL to accept connections.
                        kFind,     // Returns the agent's pid.
                        kState,    // Returns the ComputeState and its description.
                        kCall,     // Forwards an HTTP request to the agent.
                        kRead,     // Returns the end of a file in the endpoint's directory.
                        kStop,     // Signals the agent. The assignment remains.
                        kEnd,      // Ends the assignment, and kills its processes.
                        kMeasure,  // Returns the node's capacity, and what its endpoints use.
                        kThaw      // Makes a frozen endpoint serve again, or else stops it.
)

// The comments name the actions that use each field.
struct ComputeOrder {
  ComputeAction action = ComputeAction::kUnknown;
  std::string name{};
  uint64_t start_number = 0;                  // kStart, kUpdate, kStop, kEnd, kThaw. An outdated order is ignored.
  uint64_t first_start = 0;                   // kStart. See Assignment.
  std::string registration{}, credentials{};  // kStart, kUpdate, kThaw. endpoint.json and the credentials file.
  std::string system_settings{};              // kStart. The stored document with the settings of ALTER SYSTEM.
  std::vector<std::string> flags{};           // kStart. Further arguments of compute_ctl.
  int64_t pid = 0;                            // kWait
  uint64_t log_offset = 0;                    // kWait
  std::string method{}, path{}, body{};       // kCall. kRead has the file's name in `path`.
  int64_t timeout_ms = 0;                     // kCall
  uint64_t max_bytes = 0;                     // kRead
  int64_t written_since = 0;                  // kRead. An older file is returned as empty. In seconds since 1970.
  bool is_immediate = false;                  // kStop
  bool removes_files = false;                 // kEnd
  bool retains_roles = false;      // kEnd. The proxy can then still tell a client why the endpoint does not start.
  bool is_complete = false;        // kList. If false, only running endpoints are listed.
  bool needs_sandbox = false;      // kStart. A node refuses the order until its configuration says so too.
  std::optional<int64_t> epoch{};  // That of the sender, if it is an elected leader. See LeaderEpochs.
  std::string known_digest{};      // kList. The digest of the last list that the leader has processed.
};
HELIUM_FIELDS(ComputeOrder, action, name, start_number, first_start, registration, credentials, system_settings, flags,
              pid, log_offset, method, path, body, timeout_ms, max_bytes, written_since, is_immediate, removes_files,
              retains_roles, is_complete, needs_sandbox, epoch, known_digest)

struct ListedCompute {
  std::string name;
  uint64_t start_number = 0;
  bool is_running = false;
  bool is_ended = false;  // True if only the endpoint's directory is left.
  std::string token_digest{};
  int64_t settings_written_ns = 0;     // When ALTER SYSTEM last wrote its file, or 0.
  bool is_stopped_subscriber = false;  // See must_resume_subscriptions().
};
HELIUM_FIELDS(ListedCompute, name, start_number, is_running, is_ended, token_digest, settings_written_ns,
              is_stopped_subscriber)

struct ComputeReply {
  int64_t pid = 0;                         // kStart, kUpdate, kFind, kStop. It is 0 if no agent runs.
  uint64_t log_offset = 0;                 // kStart
  std::string state{};                     // kState, kWait, kThaw. A ComputeState as text.
  int status = 0;                          // kCall. The agent's HTTP status.
  uint64_t file_bytes = 0;                 // kRead
  int64_t written_ms = 0;                  // kRead. In milliseconds since 1970.
  std::vector<ListedCompute> computes{};   // kList
  std::map<int, std::string> platforms{};  // A complete kList. The result of describe_pg_platform() by major version.
  std::string instance{};                  // kList. Changes when the node restarts, or kills a compute by itself.
  std::string data{};                      // kState, kCall, kRead, kMeasure. Any bytes.
  std::string digest{};                    // kList. It identifies `instance` and the running computes.
};
HELIUM_FIELDS(ComputeReply, pid, log_offset, state, status, file_bytes, written_ms, computes, platforms, instance,
              digest)

// Sets the digest of a list, and leaves out its computes if the leader knows them.
ComputeReply without_known_computes(ComputeReply list, const ComputeOrder& order);

// A reply is one line of JSON, followed by `data`. An error keeps its code and all its texts.
std::string encode_compute_reply(const Result<ComputeReply>& reply);
// Returns the node's error, or kInvalid if the text is malformed.
Result<ComputeReply> decode_compute_reply(std::string_view text);

// Convert the data of a reply to kMeasure, which is JSON. Decoding returns kInvalid if the text is malformed.
std::string encode_machine_load(const limits::MachineLoad& load);
Result<limits::MachineLoad> decode_machine_load(std::string_view text);

}  // namespace helium::node
