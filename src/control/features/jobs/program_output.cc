#include "control/features/jobs/program_output.h"

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/state/error_codes.h"

namespace helium::jobs {
namespace {

constexpr size_t kOtherTextBytesMax = 4096, kMessageBytesMax = 4096;

std::string text_field(const json& object, const char* name) {
  return object.contains(name) && object[name].is_string() ? object[name].get<std::string>().substr(0, kMessageBytesMax)
                                                           : "";
}

uint64_t count_field(const json& object, const char* name) {
  return object.contains(name) && object[name].is_number_unsigned() ? object[name].get<uint64_t>() : 0;
}

}  // namespace

void ProgramOutput::add(std::string_view bytes) {
  while (!bytes.empty()) {
    const size_t end = bytes.find('\n');
    if (line_.size() <= kLineBytesMax) line_ += bytes.substr(0, end);
    if (end == bytes.npos) return;
    if (line_.size() <= kLineBytesMax) add_line(line_);
    has_ignored_line_ |= line_.size() > kLineBytesMax;
    line_.clear();
    bytes.remove_prefix(end + 1);
  }
}

void ProgramOutput::add_line(const std::string& text) {
  if (is_nested_too_deeply(text)) return;
  json line = try_parse_json(text);
  if (line.contains("progress")) {
    const json& progress = line["progress"];
    progress_ = {text_field(progress, "phase"), text_field(progress, "message"), count_field(progress, "done"),
                 count_field(progress, "total")};
  } else if (line.contains("request")) {
    request_ = std::move(line["request"]);
  } else if (line.contains("result")) {
    result_ = std::move(line["result"]);
  } else if (line.contains("error")) {
    error_ = std::move(line["error"]);
  } else if (other_text_.size() < kOtherTextBytesMax) {
    other_text_ += text.substr(0, kOtherTextBytesMax) + "\n";
  }
}

Result<json> ProgramOutput::outcome(int exit_status) const {
  if (result_) return *result_;
  if (error_.is_null()) {
    return fail(Error{.message = fmt::format("helium_diff exited with status {} and no result", exit_status),
                      .detail = other_text_});
  }
  const std::string code = text_field(error_, "code");
  Error error{.message = text_field(error_, "message"), .hint = text_field(error_, "hint")};
  // The program knows no address, and no path except relative ones, so its messages reveal nothing of the server.
  constexpr std::pair<ErrorCode, ErrorCode> kCodes[] = {
      {ErrorCode::kInvalid, kInvalidRequest},         {ErrorCode::kNotFound, kObjectNotFound},
      {ErrorCode::kExists, kObjectConflict},          {ErrorCode::kNoSpace, kNotAllowed},
      {ErrorCode::kTimeout, kTemporarilyUnavailable}, {ErrorCode::kUnavailable, kTemporarilyUnavailable},
      {ErrorCode::kCanceled, ErrorCode::kCanceled}};
  for (const auto& [reported, returned] : kCodes) {
    if (code == to_string(reported)) error.code = returned;
  }
  return fail(std::move(error));
}

}  // namespace helium::jobs
