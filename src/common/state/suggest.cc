#include "common/state/suggest.h"

#include <algorithm>

namespace helium::state {
namespace {

constexpr size_t kSuggestionsMax = 3;

size_t tolerance(std::string_view word) { return word.size() < 4 ? 1 : word.size() < 8 ? 2 : 3; }

}  // namespace

size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<size_t> before, previous(b.size() + 1), current(b.size() + 1);
  for (size_t j = 0; j <= b.size(); ++j) previous[j] = j;
  for (size_t i = 1; i <= a.size(); ++i) {
    current[0] = i;
    for (size_t j = 1; j <= b.size(); ++j) {
      current[j] = std::min({previous[j] + 1, current[j - 1] + 1, previous[j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1)});
      const bool is_swap = i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1];
      if (is_swap) current[j] = std::min(current[j], before[j - 2] + 1);
    }
    before = previous;
    previous = current;
  }
  return previous[b.size()];
}

std::vector<std::string> similar_words(std::string_view word, const std::vector<std::string>& candidates) {
  std::vector<std::pair<size_t, std::string>> ranked;
  for (const std::string& candidate : candidates) {
    const size_t distance = edit_distance(word, candidate);
    const bool begins = word.size() >= 2 && candidate.starts_with(word);
    if (begins || distance <= tolerance(word)) ranked.emplace_back(begins ? 0 : distance, candidate);
  }
  std::ranges::stable_sort(ranked, {}, &std::pair<size_t, std::string>::first);
  std::vector<std::string> words;
  for (size_t i = 0; i < std::min(ranked.size(), kSuggestionsMax); ++i) words.push_back(ranked[i].second);
  return words;
}

std::vector<std::string> similar_commands(std::string_view word, const std::vector<std::string>& paths) {
  std::vector<std::string> found = similar_words(word, paths);
  for (const std::string& path : paths) {
    const std::string last = path.substr(path.rfind(' ') + 1);
    const bool is_new = std::ranges::find(found, path) == found.end();
    if (is_new && last == word && found.size() < kSuggestionsMax) found.push_back(path);
  }
  return found;
}

std::string join_alternatives(const std::vector<std::string>& words) {
  std::string text;
  for (size_t i = 0; i < words.size(); ++i) {
    if (i > 0) text += i + 1 == words.size() ? " or " : ", ";
    text += "'" + words[i] + "'";
  }
  return text;
}

}  // namespace helium::state
