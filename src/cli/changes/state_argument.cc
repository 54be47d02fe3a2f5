#include "cli/changes/state_argument.h"

#include "cli/relative_time.h"
#include "common/base/lsn.h"

namespace helium::cli {
namespace {

Result<json> find_branch_or_snapshot(const ProjectClient& project, const std::string& name) {
  Result<json> branch = project.find_branch(name);
  if (branch || branch.error().code != ErrorCode::kNotFound) return branch;
  const Result<json> listed = project.api.get(project.path + "/snapshots");
  Result<json> snapshot = listed ? pick_by_name(listed->at("snapshots"), "snapshot", name) : listed;
  return snapshot ? snapshot : branch;
}

}  // namespace

Result<json> parse_moment(const std::string& text) {
  // "now" is not sent as a time, because the clock of this machine may differ from the server's.
  if (text == "now") return json::object();
  if (parse_lsn(text)) return json{{"lsn", text}};
  const Result<Timestamp> time = parse_time(text, current_time());
  if (time) return json{{"timestamp", format_rfc3339(*time)}};
  return fail(ErrorCode::kInvalid, time.error().message,
              "Write it like '10 minutes ago', or with a time zone, like '2026-11-22 06:00:00+00', or give an LSN.");
}

Result<json> parse_state(const ProjectClient& project, const std::string& text) {
  const size_t at = text.rfind('@');
  Result<json> branch = find_branch_or_snapshot(project, text);
  json state = json::object();
  if (!branch && branch.error().code == ErrorCode::kNotFound && at != text.npos) {
    HELIUM_ASSIGN(state, parse_moment(text.substr(at + 1)));
    branch = find_branch_or_snapshot(project, text.substr(0, at));
  }
  HELIUM_TRY(branch);
  state["branch_id"] = branch->at("id");
  return state;
}

}  // namespace helium::cli
