#include "common/wire/term_history.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium {
namespace {

// Returns the index of the first entry whose term is at least `term`.
size_t first_from(std::span<const TermSwitch> history, uint64_t term) {
  return static_cast<size_t>(std::ranges::lower_bound(history, term, {}, &TermSwitch::term) - history.begin());
}

}  // namespace

bool is_valid_history(std::span<const TermSwitch> history) {
  for (size_t i = 0; i < history.size(); ++i) {
    if (history[i].term == 0 || !history[i].lsn.is_valid()) return false;
    if (i > 0 && (history[i].term <= history[i - 1].term || history[i].lsn < history[i - 1].lsn)) return false;
  }
  return true;
}

uint64_t log_term_at(std::span<const TermSwitch> history, Lsn flush_lsn) {
  uint64_t owner = 0;
  for (const TermSwitch& entry : history) {
    if (entry.lsn > flush_lsn) break;
    owner = entry.term;
  }
  return owner;
}

uint64_t witness_term(std::span<const TermSwitch> committed, Lsn lsn) {
  return std::max(log_term_at(committed, lsn), committed.front().term);
}

bool passes_through(std::span<const TermSwitch> history, Lsn lsn, uint64_t witness) {
  if (history.empty()) return false;
  if (lsn < history.front().lsn) return true;  // WAL before the first entry is final.
  // The log equals that of the witness term until a later term begins.
  return std::ranges::count(history, witness, &TermSwitch::term) > 0 && log_term_at(history, lsn) <= witness;
}

TermHistory cut_history(std::span<const TermSwitch> history, Lsn flush_lsn) {
  TermHistory cut;
  for (const TermSwitch& entry : history) {
    if (entry.lsn > flush_lsn && !cut.empty()) break;
    cut.push_back(entry);
  }
  return cut;
}

std::optional<Lsn> fork_point(std::span<const TermSwitch> mine, Lsn my_flush_lsn, std::span<const TermSwitch> theirs) {
  // Skip the entries of one history that the other has pruned.
  size_t my_next = mine.size(), their_next = theirs.size();
  if (!mine.empty() && !theirs.empty()) {
    my_next = first_from(mine, theirs.front().term);
    their_next = first_from(theirs, mine.front().term);
  }
  // A shared entry proves a common prefix, because each term starts at exactly one position in exactly one log.
  const auto is_common = [&] {
    return my_next < mine.size() && their_next < theirs.size() && mine[my_next] == theirs[their_next];
  };
  const bool have_met = is_common();
  if (!have_met) my_next = their_next = 0;  // Only the WAL before both histories is known to be shared.
  while (is_common()) ++my_next, ++their_next;
  // After the common entries, both logs continue in the last common term until one of them switches terms.
  Lsn fork = my_flush_lsn;
  if (my_next < mine.size()) fork = std::min(fork, mine[my_next].lsn);
  if (their_next < theirs.size()) fork = std::min(fork, theirs[their_next].lsn);
  const bool begin_together = !mine.empty() && !theirs.empty() && mine.front().lsn == theirs.front().lsn;
  if (fork < my_flush_lsn && !have_met && !begin_together) return std::nullopt;
  return fork;
}

bool histories_agree(std::span<const TermSwitch> a, std::span<const TermSwitch> b, Lsn upto) {
  return fork_point(a, upto, b) == upto;
}

HistoryFit fit_history(std::span<const TermSwitch> ours, Lsn have, std::span<const TermSwitch> theirs,
                       Lsn their_commit_lsn) {
  // The first byte at which the histories have different terms.
  const std::optional<Lsn> parting = fork_point(ours, have, theirs);
  if (parting == have) return HistoryFit::kAgrees;
  if (parting) return their_commit_lsn <= *parting ? HistoryFit::kLags : HistoryFit::kDisagrees;
  if (theirs.empty()) return HistoryFit::kLags;
  if (!ours.empty() && theirs.back().term < ours.front().term) {
    // All of their terms are older than our first one, so their committed WAL must end where that one begins.
    return std::min(have, their_commit_lsn) <= ours.front().lsn ? HistoryFit::kLags : HistoryFit::kDisagrees;
  }
  return have <= theirs.front().lsn ? HistoryFit::kAgrees : HistoryFit::kForgotten;
}

std::string to_string(std::span<const TermSwitch> history) {
  std::string text;
  for (const TermSwitch& entry : history) {
    text += fmt::format("{}{}@{}", text.empty() ? "" : " ", entry.term, to_string(entry.lsn));
  }
  return text;
}

}  // namespace helium
