// Waits for long work of the API, such as a diff. Shows its progress on stderr, and lets Ctrl-C cancel it.
#pragma once

#include <functional>

#include "cli/changes/diff_text.h"
#include "cli/remote/api_client.h"

namespace helium::cli {

struct JobPolling {
  std::string path;   // GET returns the object. The query parameter "wait" is added.
  std::string field;  // The field of the response that has the object, such as "diff".
  std::function<Status()> cancel;
  bool cancels_after_end = false;  // Calls `cancel` even if the work has just ended, because more work would follow.
  Timeout interval{50};            // This matters only for a route that does not support "wait".
};

// Polls until the work has ended, and returns the object. The first SIGINT or SIGTERM calls `cancel` and goes
// on waiting, because the work may still succeed. The second one ends the process.
Result<json> wait_for_job(const ApiClient& api, json object, const JobPolling& polling);

// Sends POST `collection_path`, and waits for the diff or row history that it creates. Fails unless that finishes.
Result<json> run_job(const ApiClient& api, const std::string& collection_path, const std::string& field,
                     const json& body);

}  // namespace helium::cli
