// "Did you mean": what somebody who typed an unknown word may have wanted. Pure.

#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace helium::cluster {

// How many letters must be added, taken away, replaced or swapped with their neighbour to come from one to the other.
size_t edit_distance(std::string_view a, std::string_view b);

// Those of `candidates` that are a slip of the finger away from `word`, or that begin with it; the nearest first, at most 3.
std::vector<std::string> similar_words(std::string_view word, const std::vector<std::string>& candidates);

// Of commands by their whole path ("timeline branch"): those that are similar, and those whose last word it is.
std::vector<std::string> similar_commands(std::string_view word, const std::vector<std::string>& paths);

// "'a'", "'a' or 'b'", "'a', 'b' or 'c'".
std::string join_alternatives(const std::vector<std::string>& words);

}  // namespace helium::cluster
