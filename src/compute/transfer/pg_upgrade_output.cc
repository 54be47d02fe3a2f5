#include "compute/transfer/pg_upgrade_output.h"

#include <sstream>

namespace helium::transfer {

std::string summarize_pg_upgrade_failure(std::string_view output, std::string_view reports) {
  constexpr size_t kSummaryBytes = 1500;
  // The lines up to the last one that ends in "ok" describe the steps that succeeded.
  if (const size_t at = output.rfind(" ok\n"); at != output.npos) output.remove_prefix(at + 4);
  std::istringstream lines(std::string(output) + "\n" + std::string(reports));
  std::string summary;
  for (std::string line; std::getline(lines, line) && summary.size() < kSummaryBytes;) {
    // A failed connection has the socket's path before the server's reason, such as a locale that the server lacks.
    if (const size_t reason = line.find("FATAL:  "); reason != line.npos) line.erase(0, reason);
    const bool has_path = line.starts_with('/') || line.contains(" /") || line.contains("\"/") || line.contains("'/");
    if (has_path || line.starts_with("---") || line.starts_with("LOCATION:") || line == "Failure, exiting" ||
        line == "*failure*" || line == "the probable cause of the failure.")
      continue;
    std::istringstream words(line);
    for (std::string word; words >> word;) summary += (summary.empty() ? "" : " ") + word;
  }
  return summary.substr(0, kSummaryBytes);
}

}  // namespace helium::transfer
