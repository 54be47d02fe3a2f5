// What all jobs of helium_diff share: their output, and cancellation (docs/internals/diff.md).
//
// The program reads a line with a JSON object from standard input, whose "job" names the function to run. It prints
// JSON lines:
//
//   {"progress": {"phase": "rows", "message": "comparing public.t", "done": 3, "total": 9}}   any number of times
//   {"request": ...}                                                                          it then reads a response
//   {"result": ...}                                                                           then status 0, or
//   {"error": {"code": "invalid", "message": "...", "hint": "..."}}                           then status 1
//
// Unless noted, the functions are safe from any thread.

#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium::diff {

// A job gets the whole input object and returns its result. It may let the exceptions of nlohmann::json escape, for
// example from job.at("name"). They are reported as kInvalid.
using JobFunction = Result<nlohmann::json> (*)(const nlohmann::json& job);

// Prints a progress line, unless one of the same phase was printed in the last 200 ms. `total` is 0 if it is unknown.
void report_progress(std::string_view phase, std::string_view message, uint64_t done = 0, uint64_t total = 0);

// Returns the next line of standard input. The result is discarded if there is none, or if it is not JSON.
nlohmann::json read_input_line();
// Prints a request, and returns the caller's response as read_input_line() does. Only one thread may call these two.
nlohmann::json send_request(const nlohmann::json& request);

// Returns the last line of a job's output, without a newline. The error's detail is left out.
std::string outcome_line(const Result<nlohmann::json>& outcome);

// Makes SIGTERM, SIGINT and the end of the parent cancel the job. Linux treats the thread that started this process as
// the parent, so that thread must outlive the job.
void cancel_on_signals();
void set_canceled(bool canceled);
bool is_canceled();
// Returns kCanceled if the job is canceled. A Session checks this itself. Call it in other long loops.
Status check_canceled();

}  // namespace helium::diff
