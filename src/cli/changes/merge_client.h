// MergeClient follows one merge request through the API. It has the steps that `helium merge`, `helium undo` and
// `helium merge-request` share. The functions block. Not thread safe.
#pragma once

#include <string>
#include <vector>

#include "cli/changes/diff_text.h"
#include "cli/projects/lookup.h"

namespace helium::cli {

class MergeClient {
 public:
  // `project` must outlive the client.
  static Result<MergeClient> create(const ProjectClient& project, const json& body);
  static Result<MergeClient> open(const ProjectClient& project, const std::string& id);

  const json& request() const { return request_; }
  std::string id() const { return field_text(request_, "id"); }
  std::string status() const { return field_text(request_, "status"); }
  bool needs_approval() const;
  // Takes a request that this client has created.
  bool was_edited_by_others() const { return request_.at("edit_count") != own_edits_; }

  // These functions send one request, and then wait while the status is preparing or merging. Ctrl-C cancels that
  // work, and makes them fail with kCanceled unless the merge has committed.
  Status wait();
  Status patch(const json& body);
  // `action` is "update", "approve", "merge", "cancel" or "close". It is sent with the revision that the client has.
  Status send(const std::string& action);

  // Stores resolutions of the form ID=source, ID=target or ID={"column": "value"}. ID may be the start of an id.
  Status resolve(const std::vector<std::string>& arguments);
  // Asks on the terminal how to resolve each unresolved conflict. Returns kCanceled if the user gives up.
  Status resolve_interactively();

  // These functions print nothing with --json.
  Status print_changes() const;  // The diff from the base to the source.
  // The outcome of the rehearsal, and the first conflicts. With `precedes_error`, it leaves the first problem to
  // explain_status().
  Status print_review(bool precedes_error = false) const;

  // Returns true if one of the first unresolved conflicts is a collision of serial keys.
  bool has_serial_key_conflict() const;

  // Returns the error that explains why the request is not ready or was not merged.
  Error explain_status() const;

 private:
  MergeClient(const ProjectClient& project, json request) : project_(project), request_(std::move(request)) {}
  std::string path() const { return project_.path + "/merge_requests/" + id(); }
  // Calls `visit` for each conflict until it returns false.
  Status for_each_conflict(bool only_unresolved, const std::function<Result<bool>(const json&)>& visit) const;

  const ProjectClient& project_;
  json request_;
  int64_t own_edits_ = 0;
};

inline Error merge_canceled() {
  return {.code = ErrorCode::kCanceled, .message = "the command was canceled, and nothing was changed"};
}

}  // namespace helium::cli
