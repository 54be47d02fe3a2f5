// Runs helium_diff for a job. The program reads what the tenant controls, so it runs as PostgreSQL's user if the caller
// is root, with an empty environment, and with limits on its memory, its running time and the size of its files. Its
// working directory is the job's directory, and it can reach that only through relative paths. It dies with the caller.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "control/features/jobs/computes.h"

namespace helium::jobs {

// Responds to a request of the program, which may be any JSON. An error stops the program.
using RequestHandler = std::function<Result<json>(const json& request)>;

// Sends `input` to the program, passes its progress on to the job, and returns its result. `connections` are those
// whose parameters() occur in `input`. If the job is canceled, the program gets SIGTERM, and SIGKILL after some
// seconds. A result that it prints before it exits still counts.
//
// Errors: kCanceled, and the program's own error with a public code.
Result<json> run_program(Job& job, const json& input, const std::vector<const Connection*>& connections,
                         const RequestHandler& respond = {});

// Makes a file of another job readable for this job's program, under the relative path `name`. The file stays readable
// even if the other job is deleted. Errors: kObjectNotFound.
Status link_input(Job& job, const std::filesystem::path& file, const std::string& name);
// Writes a file that the program can read under the relative path `name`.
Status write_input(Job& job, const std::string& name, std::string_view content);
// Returns the path of a file that the program has written. Errors: kObjectNotFound unless it is a regular file.
Result<std::filesystem::path> output_file(const TenantId& tenant, const std::string& job_id, const std::string& name);

}  // namespace helium::jobs
