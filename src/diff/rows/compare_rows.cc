#include "diff/rows/compare_rows.h"

#include <fmt/format.h>

#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/rows/table_reader.h"
#include "diff/base/row_identity.h"

namespace helium::diff::rows {
namespace {

// With the other plans disabled, a condition on ctid gives a TID scan, whatever the statistics and the role's settings
// are. Without such a condition, the planner has no choice but the sequential scan. The savepoint comes last, so that a
// rollback to it keeps the settings.
constexpr const char* kScanSettings = R"(
  SET LOCAL enable_tidscan = on; SET LOCAL enable_seqscan = off; SET LOCAL enable_indexscan = off;
  SET LOCAL enable_indexonlyscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_nestloop = on;
  SET LOCAL enable_memoize = off; SET LOCAL max_parallel_workers_per_gather = 0; SAVEPOINT next_relation)";

// The number of relations after which their locks are released, so that they do not fill the server's lock table.
constexpr size_t kRelationsPerRollback = 16;
constexpr size_t kBufferedUpdatesMax = 1 << 19;

// Tells which halves of a move a table's changes may have. A row that has reused a key counts as both.
struct MoveHalves {
  bool gains_rows = false, loses_rows = false;
};

class RowComparison {
 public:
  RowComparison(Session& a, Session& b, const ChangedFiles& changes, bool is_for_merge, RowsBug planted_bug,
                DiffWriter& writer)
      : a_(a),
        b_(b),
        changes_(changes),
        is_for_merge_(is_for_merge),
        bug_(planted_bug),
        writer_(writer),
        summary_(writer.summary()) {}

  Status run(const Plan& plan) {
    for (Session* session : {&a_, &b_}) HELIUM_TRY(session->execute(kScanSettings));
    table_count_ = plan.tables.size();
    for (const TablePlan& other : plan.left_out) partial_groups_.insert(other.group);
    for (const UnreadTable& other : plan.unread) partial_groups_.insert(other.group);
    std::vector<MoveHalves> halves;
    for (const TablePlan& table : plan.tables) {
      HELIUM_TRY(compare_table(table, false));
      halves.push_back(halves_);
      ++tables_done_;
    }
    HELIUM_TRY(find_partial_moves(plan, halves));
    for (const SequencePlan& sequence : plan.sequences) HELIUM_TRY(compare_sequence(sequence));
    summary_.not_compared.insert(summary_.not_compared.end(), plan.not_compared.begin(), plan.not_compared.end());
    if (!is_for_merge_) return {};
    HELIUM_TRY(writer_.put_document("written_partitions", {{"inserted", inserted_into_}, {"updated", updated_in_}}));
    return writer_.put_document("replaced_rows", replaced_rows_);
  }

 private:
  // A move can change all values of a row, so any lost row may be any gained one. `halves` are those of Plan::tables.
  // This reads a table that is left out only if a selected table of its group has gained or lost rows.
  Status find_partial_moves(const Plan& plan, const std::vector<MoveHalves>& halves) {
    std::map<size_t, std::vector<size_t>> changed;  // the positions of those tables, by group
    for (size_t i = 0; i < halves.size(); ++i)
      if (halves[i].gains_rows || halves[i].loses_rows) changed[plan.tables[i].group].push_back(i);
    nlohmann::json moves = nlohmann::json::array();
    const auto add_move = [&](const std::string& other, size_t group, MoveHalves of_other, bool is_unread) {
      bool is_in_schema = false;
      std::string found;
      for (const size_t i : changed[group]) {
        const std::string name = plan.tables[i].table.relation().display_name();
        if (is_unread && name == other) continue;
        const bool may_have_left = halves[i].loses_rows && of_other.gains_rows;
        if (may_have_left || (halves[i].gains_rows && of_other.loses_rows)) found = name;
        is_in_schema = may_have_left && plan.tables[i].leaves_its_tree;
        if (is_in_schema) break;
      }
      if (found.empty()) return;
      moves.push_back(
          {{"selected", found}, {"left_out", other}, {"is_in_schema", is_in_schema}, {"is_unread", is_unread}});
    };
    for (const UnreadTable& other : plan.unread)
      add_move(other.name, other.group, {.gains_rows = true, .loses_rows = other.may_lose_rows}, true);
    for (const TablePlan& other : plan.left_out) {
      if (changed[other.group].empty()) continue;
      HELIUM_TRY(compare_table(other, true));
      add_move(other.table.relation().display_name(), other.group, halves_, false);
    }
    return moves.empty() ? Status() : writer_.put_document("partial_moves", moves);
  }

  // A row that was replaced by one with equal values is added as an update, so that a merge can check who uses it.
  Status find_replaced_rows(const DiffTable& table, bool is_left_out, RowPairing& pairing) {
    KeyInState in_a{a_}, in_b{b_};
    for (const size_t position : table.key) {
      in_a.columns.push_back(table.columns[position].old_name);
      in_b.columns.push_back(table.columns[position].name);
    }
    HELIUM_ASSIGN(const OtherRows others, find_other_rows(in_a, in_b, std::exchange(updates_, {})));
    if (!others.ids.empty()) halves_ = {true, true};
    if (is_left_out || !is_for_merge_) return {};
    for (int64_t id : others.ids) {
      if (id < 0) {
        HELIUM_ASSIGN(const std::string line, pairing.read_line(std::exchange(id, writer_.next_row_id())));
        HELIUM_TRY(writer_.add_row({.change = Change::kUpdate, .old_line = line, .new_line = line}));
      }
      if (replaced_rows_.empty() || replaced_rows_.back().second != id) replaced_rows_.emplace_back(id, id);
      ++replaced_rows_.back().second;
    }
    return {};
  }

  // Sets `halves_`. A table that is left out does not appear in the diff file.
  Status compare_table(const TablePlan& plan, bool is_left_out) {
    halves_ = {.loses_rows = plan.leaves_its_tree && plan.table.b};
    Status compared = compare_leaves(plan, is_left_out);
    if (compared) return {};
    return fail(std::move(compared).error().context("compare " + plan.table.relation().display_name()));
  }

  Status compare_leaves(const TablePlan& plan, bool is_left_out) {
    const bool has_whole_leaves = !plan.a.whole_leaves.empty() || !plan.b.whole_leaves.empty();
    bool reads_all = changes_.all_blocks;
    if (reads_all || has_whole_leaves || !plan.leaves.empty()) {
      HELIUM_ASSIGN(std::optional<std::string> reason, write_table(plan, reads_all, is_left_out));
      // A role may be allowed to read a partitioned table but not its partitions.
      if (reason && !reads_all && plan.table.is_partitioned) {
        reads_all = true;
        HELIUM_ASSIGN(reason, write_table(plan, reads_all, is_left_out));
      }
      if (reason) {
        halves_ = {true, true};
        if (!is_left_out) summary_.not_compared.push_back({"table", plan.table.relation().display_name(), *reason});
        return {};
      }
    }
    if (is_left_out) return {};
    ++summary_.statistics.tables;
    if (reads_all || has_whole_leaves) ++summary_.statistics.whole_tables;
    return {};
  }

  // Writes the table's changed rows, or returns the reason why it cannot be compared.
  Result<std::optional<std::string>> write_table(const TablePlan& plan, bool reads_all, bool is_left_out) {
    const std::string name = plan.table.relation().display_name();
    const auto show_progress = [&](const char* activity, uint64_t rows) {
      report_progress("rows",
                      fmt::format("comparing {}{}", name, rows == 0 ? "" : fmt::format(": {} {}", rows, activity)),
                      tables_done_, table_count_);
    };
    const bool is_in_both = plan.table.a && plan.table.b;
    const bool follows_rows =
        is_in_both && !plan.table.key.empty() && (is_for_merge_ || partial_groups_.contains(plan.group));
    const bool notes_partitions = is_in_both && is_for_merge_ && plan.table.is_partitioned && !is_left_out;
    const TableReader::Context context{
        .a = a_,
        .b = b_,
        .statistics = summary_.statistics,
        .fork_next_xid = changes_.fork ? static_cast<uint32_t>(changes_.fork->next_xid) : 0,
        .reads_addresses = follows_rows || notes_partitions,
        .planted_bug = bug_,
        .on_progress = [&](uint64_t rows) { show_progress("rows read", rows); }};
    show_progress("", 0);
    RowPairing pairing(plan.table.columns.size(), plan.table.key, bug_);
    TableReader reader(context, plan, pairing);
    if (Status read = reads_all ? reader.read_all_rows() : reader.read_changed_blocks(); !read) {
      return recover(std::move(read).error());
    }
    HELIUM_TRY(release_locks());
    if (reader.has_skipped_row()) return fmt::format("The text of a row is longer than {} MiB.", kMaxRowBytes >> 20);

    uint64_t written = 0;
    HELIUM_TRY(pairing.finish([&](const RowChange& row) -> Status {
      if (++written % 4096 == 0) show_progress("changed rows written", written);
      halves_.gains_rows |= row.change == Change::kInsert;
      halves_.loses_rows |= row.change == Change::kDelete;
      if (notes_partitions && row.id >= 0 && row.change != Change::kDelete)
        (row.change == Change::kInsert ? inserted_into_ : updated_in_)
            .insert(parse_tuple_address(row.new_address).table);
      if (follows_rows && row.change == Change::kUpdate)
        updates_.push_back({parse_tuple_address(row.old_address), parse_tuple_address(row.new_address),
                            row.id < 0 ? row.id : writer_.next_row_id(), row.id < 0});
      if (row.id >= 0 && !is_left_out) HELIUM_TRY(writer_.add_row(row));
      return updates_.size() < kBufferedUpdatesMax ? Status() : find_replaced_rows(plan.table, is_left_out, pairing);
    }));
    HELIUM_TRY(find_replaced_rows(plan.table, is_left_out, pairing));
    HELIUM_TRY(writer_.end_table(plan.table));
    return std::nullopt;
  }

  Status compare_sequence(const SequencePlan& plan) {
    report_progress("sequences", "comparing " + plan.b.display_name());
    DiffSequence sequence{.b = {.relation = plan.b}};
    Status read = read_sequence(b_, sequence.b);
    if (read && plan.a) read = read_sequence(a_, sequence.a.emplace(SequenceValue{.relation = *plan.a}));
    if (!read) {
      HELIUM_ASSIGN(const std::optional<std::string> reason, recover(std::move(read).error()));
      summary_.not_compared.push_back({"sequence", plan.b.display_name(), *reason});
      return {};
    }
    if (!sequence.a || sequence.a->last_value != sequence.b.last_value ||
        sequence.a->is_called != sequence.b.is_called) {
      summary_.sequences.push_back(std::move(sequence));
    }
    return release_locks();
  }

  static Status read_sequence(Session& session, SequenceValue& value) {
    HELIUM_ASSIGN(const Row row, session.query_one("SELECT last_value, is_called FROM " +
                                                   quote_qualified(value.relation.schema, value.relation.name)));
    value.last_value = row.number(0);
    value.is_called = row.boolean(1);
    return {};
  }

  // Returns the reason for not comparing a relation, if the error concerns only that relation. Otherwise returns the
  // error.
  Result<std::optional<std::string>> recover(Error error) {
    for (const Session* session : {&a_, &b_}) {
      // These are insufficient_privilege, which includes row-level security, the two errors of invalid encodings,
      // program_limit_exceeded and lock_not_available.
      const std::string& state = session->last_error().sqlstate;
      if (state != "42501" && state != "22021" && state != "22P05" && state != "54000" && state != "55P03") continue;
      HELIUM_TRY(roll_back());
      return fmt::format("It cannot be read: {}.", error.message);
    }
    return fail(std::move(error));
  }

  Status release_locks() { return ++locked_relations_ < kRelationsPerRollback ? Status() : roll_back(); }

  Status roll_back() {
    locked_relations_ = 0;
    for (Session* session : {&a_, &b_}) HELIUM_TRY(session->execute("ROLLBACK TO next_relation"));
    return {};
  }

  Session& a_;
  Session& b_;
  const ChangedFiles& changes_;
  const bool is_for_merge_;
  const RowsBug bug_;
  DiffWriter& writer_;
  Summary& summary_;
  std::vector<TuplePair> updates_;
  std::vector<std::pair<int64_t, int64_t>> replaced_rows_;  // the first id and the end of each range
  std::set<uint32_t> inserted_into_, updated_in_;           // the OIDs of partitions in B
  std::set<size_t> partial_groups_;                         // the groups that have a table that is left out
  MoveHalves halves_;                                       // of the table that was compared last
  size_t table_count_ = 0, tables_done_ = 0, locked_relations_ = 0;
};

}  // namespace

Status compare_rows(Session& a, Session& b, const Plan& plan, const ChangedFiles& changes, bool is_for_merge,
                    RowsBug planted_bug, DiffWriter& writer) {
  return RowComparison(a, b, changes, is_for_merge, planted_bug, writer).run(plan);
}

}  // namespace helium::diff::rows
