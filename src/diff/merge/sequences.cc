#include "diff/merge/sequences.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/merge_log.h"

namespace helium::diff::merge {
namespace {

__extension__ using WideValue = __int128;  // The value after a sequence's last one may not fit in 64 bits.

constexpr const char* kListSequences = R"(
  SELECT nspname, relname, pg_has_role(relowner, 'USAGE') FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind = 'S' AND relpersistence = 'p' AND NOT EXISTS (
    SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
  ORDER BY 1, 2)";

// A branch of a branch inherits the row, and keeps the original limit unless a user has changed the limit since.
constexpr const char* kRecordLimit = R"(
  INSERT INTO helium.reserved_ids AS r VALUES ($1::regclass, $2, $3) ON CONFLICT (sequence) DO UPDATE
  SET reserved_limit = excluded.reserved_limit,
      original_limit = CASE WHEN r.reserved_limit = excluded.original_limit THEN r.original_limit
                            ELSE excluded.original_limit END)";

WideValue next_value(int64_t last_value, bool is_called, int64_t increment) {
  return WideValue{last_value} + (is_called ? increment : 0);
}

std::string quoted_name(const Relation& relation) { return quote_qualified(relation.schema, relation.name); }

Result<std::optional<Sequence>> read_sequence(Session& session, const Relation& relation) {
  HELIUM_ASSIGN(const std::vector<Row> found,
                session.query("SELECT seqincrement, seqstart, seqmin, seqmax, seqcycle, seqcache > 1 FROM pg_sequence "
                              "WHERE seqrelid = to_regclass($1)",
                              {quoted_name(relation)}));
  if (found.empty()) return std::optional<Sequence>();
  HELIUM_ASSIGN(const Row state, session.query_one("SELECT last_value, is_called FROM " + quoted_name(relation)));
  return std::make_optional(Sequence{.last_value = state.number(0),
                                     .is_called = state.boolean(1),
                                     .increment = found[0].number(0),
                                     .start = found[0].number(1),
                                     .min = found[0].number(2),
                                     .max = found[0].number(3),
                                     .cycles = found[0].boolean(4),
                                     .is_cached = found[0].boolean(5)});
}

// LOCK does not accept a sequence. This statement changes nothing, but it takes the lock and gives the sequence a new
// file, which a rollback discards. Other sessions then also discard the values that they have cached.
Lock sequence_lock(const Relation& relation, const Sequence& sequence) {
  return {"sequence " + relation.display_name(),
          fmt::format("ALTER SEQUENCE {} INCREMENT BY {}", quoted_name(relation), sequence.increment)};
}

Status set_sequence(Session& session, const Relation& relation, int64_t value, bool is_called) {
  HELIUM_TRY(session.query("SELECT setval($1::regclass, $2::bigint, $3::boolean)",
                           {quoted_name(relation), std::to_string(value), is_called ? "t" : "f"}));
  return {};
}

bool is_in_range(int64_t value, const Sequence& sequence) { return value >= sequence.min && value <= sequence.max; }

// Returns how many calls of nextval() bring a sequence to a value that is ahead of it. Unlike setval(), they need no
// lock to be safe beside other sessions. Returns nothing if those sessions may have cached values, or if the source
// appears to have set the position itself.
std::optional<int64_t> count_calls_to(const SequenceValue& value, const Sequence& sequence) {
  constexpr int64_t kCallsMax = 10'000'000;  // They take a few seconds.
  const WideValue distance = value.last_value - next_value(sequence.last_value, sequence.is_called, sequence.increment);
  if (sequence.is_cached || !value.is_called || distance % sequence.increment != 0 ||
      distance / sequence.increment >= kCallsMax)
    return std::nullopt;
  return static_cast<int64_t>(distance / sequence.increment) + 1;
}

// Skips the values in the parent, in a short transaction of its own.
Result<std::optional<ReservedRange>> skip_in_parent(Session& parent, const Relation& relation, const Sequence& unlocked,
                                                    const Sequence& branch, int64_t count, Deadline deadline) {
  HELIUM_TRY(begin_writing(parent));
  HELIUM_TRY(take_locks(parent, {sequence_lock(relation, unlocked)}, deadline));
  HELIUM_ASSIGN(const std::optional<Sequence> locked, read_sequence(parent, relation));
  const std::optional<ReservedRange> range = locked ? plan_reservation(*locked, branch, count) : std::nullopt;
  if (range) HELIUM_TRY(set_sequence(parent, relation, range->parent_next, false));
  HELIUM_TRY(parent.execute(range ? "COMMIT" : "ROLLBACK"));
  return range;
}

Status limit_in_branch(Session& branch, const Relation& relation, const Sequence& sequence,
                       const ReservedRange& range) {
  const bool is_ascending = sequence.increment > 0;
  HELIUM_TRY(create_helium_table(
      branch, "reserved_ids",
      "sequence regclass PRIMARY KEY, reserved_limit bigint NOT NULL, original_limit bigint NOT NULL"));
  HELIUM_TRY(branch.execute(fmt::format("ALTER SEQUENCE {} {} {} RESTART WITH {}", quoted_name(relation),
                                        is_ascending ? "MAXVALUE" : "MINVALUE", range.last, range.first)));
  HELIUM_TRY(branch.query(kRecordLimit, {quoted_name(relation), std::to_string(range.last),
                                         std::to_string(is_ascending ? sequence.max : sequence.min)}));
  return {};
}

}  // namespace

bool is_ahead_of(int64_t last_value, bool is_called, const Sequence& sequence) {
  const WideValue distance = next_value(last_value, is_called, sequence.increment) -
                             next_value(sequence.last_value, sequence.is_called, sequence.increment);
  return sequence.increment > 0 ? distance > 0 : distance < 0;
}

std::optional<ReservedRange> plan_reservation(const Sequence& parent, const Sequence& branch, int64_t count) {
  if (parent.increment != branch.increment) return std::nullopt;
  const Sequence& further = is_ahead_of(branch.last_value, branch.is_called, parent) ? branch : parent;
  const WideValue first = next_value(further.last_value, further.is_called, parent.increment);
  const WideValue after = first + WideValue{count} * parent.increment, last = after - parent.increment;
  if (after < parent.min || after > parent.max || last < branch.min || last > branch.max) return std::nullopt;
  if (parent.increment > 0 ? branch.start > last : branch.start < last) return std::nullopt;
  return ReservedRange{static_cast<int64_t>(first), static_cast<int64_t>(last), static_cast<int64_t>(after)};
}

Result<std::vector<Lock>> find_sequence_locks(Session& session, const std::vector<SequenceValue>& wanted) {
  std::vector<Lock> locks;
  for (const SequenceValue& value : wanted) {
    HELIUM_ASSIGN(const std::optional<Sequence> sequence, read_sequence(session, value.relation));
    if (sequence && is_ahead_of(value.last_value, value.is_called, *sequence) &&
        is_in_range(value.last_value, *sequence) && !count_calls_to(value, *sequence)) {
      locks.push_back(sequence_lock(value.relation, *sequence));
    }
  }
  return locks;
}

Status advance_sequences(Session& session, const std::vector<SequenceValue>& wanted, Outcome& outcome) {
  for (const SequenceValue& value : wanted) {
    const Relation& relation = value.relation;
    HELIUM_ASSIGN(const std::optional<Sequence> sequence, read_sequence(session, relation));
    if (!sequence || !is_ahead_of(value.last_value, value.is_called, *sequence)) continue;
    if (is_in_range(value.last_value, *sequence)) {
      if (const std::optional<int64_t> calls = count_calls_to(value, *sequence)) {
        HELIUM_ASSIGN(
            const Row got,
            session.query_one("SELECT bool_or(ARRAY[call, nextval($1::regclass)] = ARRAY[$2::bigint, $3::bigint]) "
                              "FROM (SELECT generate_series(1, $2::bigint) AS call) calls",
                              {quoted_name(relation), std::to_string(*calls), std::to_string(value.last_value)}));
        if (!got.boolean(0))
          return fail(ErrorCode::kTimeout, "they took the same values of " + relation.display_name());
      } else {
        HELIUM_TRY(set_sequence(session, relation, value.last_value, value.is_called));
      }
      outcome.sequences.push_back({relation.schema, relation.name, sequence->last_value, value.last_value});
      continue;
    }
    const NotMerged entry{relation.display_name(),
                          "The sequence was not advanced, because the source's value is outside of its range in the "
                          "target. This is expected if the target has reserved ids."};
    if (std::ranges::find(outcome.not_merged, entry) == outcome.not_merged.end()) outcome.not_merged.push_back(entry);
  }
  return {};
}

// The parent commits first. If the job dies before the branch commits, the parent has only skipped some values.
Result<nlohmann::json> run_reserve_ids_job(const nlohmann::json& job) {
  const int64_t count = job.at("count").get<int64_t>();
  if (count < 2) return fail(ErrorCode::kInvalid, "reserve ids: the number of values must be at least 2");
  const Deadline deadline = std::chrono::steady_clock::now() + parse_lock_timeout(job);
  HELIUM_ASSIGN(const std::unique_ptr<Session> parent, Session::connect(job.at("parent")));
  HELIUM_ASSIGN(const std::unique_ptr<Session> branch, Session::connect(job.at("branch")));
  HELIUM_TRY(begin_writing(*branch));
  HELIUM_ASSIGN(const std::vector<Row> sequences, branch->query(kListSequences));
  nlohmann::json reserved = nlohmann::json::array(), skipped = nlohmann::json::array();
  for (const Row& row : sequences) {
    const Relation relation{.schema = row.text(0), .name = row.text(1)};
    report_progress("reserve", "reserving values of " + relation.display_name(), reserved.size() + skipped.size(),
                    sequences.size());
    const auto skip = [&](const char* reason) {
      skipped.push_back({{"schema", relation.schema}, {"name", relation.name}, {"reason", reason}});
    };
    if (!row.boolean(2)) {
      skip("The role does not own the sequence.");
      continue;
    }
    HELIUM_ASSIGN(const std::optional<Sequence> in_branch, read_sequence(*branch, relation));
    HELIUM_ASSIGN(const std::optional<Sequence> in_parent, read_sequence(*parent, relation));
    if (!in_branch || !in_parent || in_branch->cycles) {
      skip(in_parent ? "The sequence cycles, so its values are not unique." : "The parent does not have the sequence.");
      continue;
    }
    HELIUM_ASSIGN(const std::optional<ReservedRange> range,
                  skip_in_parent(*parent, relation, *in_parent, *in_branch, count, deadline));
    if (!range) {
      skip("The sequence does not have that many values left.");
      continue;
    }
    HELIUM_TRY(limit_in_branch(*branch, relation, *in_branch, *range));
    reserved.push_back({{"schema", relation.schema},
                        {"name", relation.name},
                        {"first", std::to_string(range->first)},
                        {"last", std::to_string(range->last)}});
  }
  HELIUM_TRY(branch->execute("COMMIT"));
  return nlohmann::json{{"reserved", std::move(reserved)}, {"skipped", std::move(skipped)}};
}

}  // namespace helium::diff::merge
