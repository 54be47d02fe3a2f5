// Coloured output. Colours are used only on a terminal, and not if NO_COLOR is set or TERM is "dumb".

#pragma once

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

namespace helium::cli {

// The values are the codes that select each colour in an ANSI escape sequence (ECMA-48).
enum class Colour { kFaint = 2, kRed = 31, kGreen = 32, kYellow = 33 };

inline std::string paint(Colour colour, std::string_view text, int fd = STDOUT_FILENO) {
  const char *no_colour = std::getenv("NO_COLOR"), *terminal = std::getenv("TERM");
  const bool is_plain = (no_colour && *no_colour) || !terminal || std::string_view(terminal) == "dumb" || !::isatty(fd);
  return is_plain ? std::string(text) : fmt::format("\033[{}m{}\033[0m", static_cast<int>(colour), text);
}

}  // namespace helium::cli
