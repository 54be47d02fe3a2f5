#include "cli/prompt.h"

#include <unistd.h>

#include <iostream>

#include "common/base/output.h"

namespace helium::cli {

admin::Confirmation& confirmation() {
  static admin::Confirmation given;
  return given;
}

std::optional<std::string> read_input_line(const std::string& prompt) {
  print_to(stderr, "{} ", prompt);
  std::string line;
  return std::getline(std::cin, line) ? std::optional(line) : std::nullopt;
}

bool is_interactive() { return ::isatty(STDIN_FILENO) != 0 && ::isatty(STDERR_FILENO) != 0; }

bool confirm(const std::string& question) {
  const std::string typed = read_input_line(question + " [y/N]").value_or("");
  return typed == "y" || typed == "Y" || typed == "yes";
}

Status confirm_permanent_deletion(const std::string& object, const std::string& effects) {
  if (confirmation().of_anything) return {};
  if (!is_interactive())
    return fail(ErrorCode::kInvalid, std::string(admin::kUnconfirmedDeletion) + object,
                "Pass --yes to confirm that." + (effects.empty() ? "" : " " + effects));
  if (!effects.empty()) print_progress("{}", effects);
  if (confirm(fmt::format("Permanently delete {}? You cannot undo this.", object))) return {};
  return fail(ErrorCode::kCanceled, "the command was canceled, and nothing was deleted");
}

}  // namespace helium::cli
