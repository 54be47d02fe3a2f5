#include "pageserver/recovery/recovery_end.h"

#include <nlohmann/json.hpp>

namespace helium::pageserver {

nlohmann::json to_json(const TimelineId& requested, const RecoveryEnd& end) {
  nlohmann::json fields{{"timeline_id", to_string(requested)},
                        {"end_timeline_id", to_string(end.timeline_id)},
                        {"end_lsn", to_string(end.lsn)},
                        {"has_branch_point", end.timeline_id == requested},
                        {"last_commit_time", nullptr}};
  if (end.last_commit_time) {
    // Convert "2026-11-22 05:00:00.250000+00" to RFC 3339.
    std::string text = format_timestamp(*end.last_commit_time);
    text[text.find(' ')] = 'T';
    fields["last_commit_time"] = text.substr(0, text.rfind('+')) + "Z";
  }
  if (end.gap_lsn) fields["gap_lsn"] = to_string(*end.gap_lsn);
  if (!end.record_error.empty()) fields["record_error"] = end.record_error;
  return fields;
}

}  // namespace helium::pageserver
