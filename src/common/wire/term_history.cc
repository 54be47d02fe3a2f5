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
  if (lsn < history.front().lsn) return true;  // WAL before the first entry is common to all logs.
  // If `history` contains the witness term, its log equals the committed log until a later term begins. So no later
  // term may begin at or before `lsn`.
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

std::optional<Lsn> fork_point(std::span<const TermSwitch> local, Lsn local_flush_lsn,
                              std::span<const TermSwitch> remote) {
  // Skip the entries of one history that the other has pruned.
  size_t local_next = local.size(), remote_next = remote.size();
  if (!local.empty() && !remote.empty()) {
    local_next = first_from(local, remote.front().term);
    remote_next = first_from(remote, local.front().term);
  }
  // If both histories have the same entry, the two logs are equal up to that entry's LSN. That holds because each term
  // has only one winner, which starts it at one LSN of one log.
  const auto is_common = [&] {
    return local_next < local.size() && remote_next < remote.size() && local[local_next] == remote[remote_next];
  };
  const bool has_common_entry = is_common();
  // Without a common entry, only the WAL before the first entry of either history is known to be equal in both logs.
  if (!has_common_entry) local_next = remote_next = 0;
  while (is_common()) ++local_next, ++remote_next;
  // After the common entries, both logs continue in the last common term until one of them switches terms.
  Lsn fork = local_flush_lsn;
  if (local_next < local.size()) fork = std::min(fork, local[local_next].lsn);
  if (remote_next < remote.size()) fork = std::min(fork, remote[remote_next].lsn);
  const bool begin_together = !local.empty() && !remote.empty() && local.front().lsn == remote.front().lsn;
  if (fork < local_flush_lsn && !has_common_entry && !begin_together) return std::nullopt;
  return fork;
}

bool histories_agree(std::span<const TermSwitch> a, std::span<const TermSwitch> b, Lsn upto) {
  return fork_point(a, upto, b) == upto;
}

HistoryMatch compare_histories(std::span<const TermSwitch> reader_history, Lsn reader_lsn,
                               std::span<const TermSwitch> remote, Lsn remote_commit_lsn) {
  // The first byte at which the histories have different terms.
  const std::optional<Lsn> fork_lsn = fork_point(reader_history, reader_lsn, remote);
  if (fork_lsn == reader_lsn) return HistoryMatch::kAgrees;
  if (fork_lsn) return remote_commit_lsn <= *fork_lsn ? HistoryMatch::kLags : HistoryMatch::kDisagrees;
  if (remote.empty()) return HistoryMatch::kLags;
  if (!reader_history.empty() && remote.back().term < reader_history.front().term) {
    // All of the safekeeper's terms are older than the reader's first term. The two conflict only if both hold
    // committed WAL past the LSN at which the reader's first term begins.
    return std::min(reader_lsn, remote_commit_lsn) <= reader_history.front().lsn ? HistoryMatch::kLags
                                                                                 : HistoryMatch::kDisagrees;
  }
  return reader_lsn <= remote.front().lsn ? HistoryMatch::kAgrees : HistoryMatch::kPruned;
}

std::string to_string(std::span<const TermSwitch> history) {
  std::string text;
  for (const TermSwitch& entry : history) {
    text += fmt::format("{}{}@{}", text.empty() ? "" : " ", entry.term, to_string(entry.lsn));
  }
  return text;
}

}  // namespace helium
