// Computes "did you mean" suggestions for a mistyped word. Does no I/O.

#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace helium::state {

// Returns the number of insertions, deletions, substitutions and swaps of adjacent letters that turn `a` into `b`.
size_t edit_distance(std::string_view a, std::string_view b);

// Returns up to 3 candidates that are a small edit distance from `word` or begin with it, closest first.
std::vector<std::string> similar_words(std::string_view word, const std::vector<std::string>& candidates);

// Returns the command paths (such as "timeline branch") that are similar to `word` or have it as their last word.
std::vector<std::string> similar_commands(std::string_view word, const std::vector<std::string>& paths);

// Formats words as "'a'", "'a' or 'b'", or "'a', 'b' or 'c'".
std::string join_alternatives(const std::vector<std::string>& words);

}  // namespace helium::state
