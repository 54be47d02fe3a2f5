#include "diff/merge/risks/keys_reused_in_target.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>
#include <sstream>

#include "common/base/text/json.h"
#include "diff/base/queries.h"
#include "diff/base/quote.h"
#include "diff/schema/sql_text.h"
#include "diff/merge/rows/target_table.h"

namespace helium::diff::merge {
namespace {

constexpr size_t kKeysPerBatch = 50'000;

// The staged changes that use a key.
struct KeyUse {
  const StagedTable* changes;
  std::vector<size_t> positions{};      // in the layout of `changes`
  std::vector<schema::ObjectId> key{};  // the columns of the base, in the same order
  bool is_reference = false;
  std::vector<size_t> positions_in_diff{};
  bool is_staged = true;  // A generated column is not.
};

// A table in the base or in the target. The names are quoted.
struct KeyedTable {
  Session* session;
  std::string name{};
  std::vector<std::string> key{}, values{};
  std::vector<std::string> unquoted_key{};
  std::vector<std::string> operators{};  // the equality of each column of the key
};

struct FoundRow {
  std::string hash;  // of KeyedTable::values
  TupleAddress address;
};
// It is absent if the table cannot be read.
using RowsByKey = std::optional<std::map<Values, FoundRow>>;

Result<RowsByKey> read_keyed_rows(const KeyedTable& table, const std::string& from, const std::string& condition,
                                  const std::vector<std::string>& texts) {
  HELIUM_ASSIGN(
      const auto line,
      try_read_line(
          *table.session,
          fmt::format(
              "SELECT json_agg(ARRAY[hashtextextended(concat(ROW({})) COLLATE \"C\", 0)::text, {}, {}]) FROM {} t WHERE {}",
              schema::join(table.values), schema::join(texts), kTupleAddressSql, from, condition)));
  if (!line) return std::nullopt;
  std::map<Values, FoundRow> found;
  for (const nlohmann::json& row : parse_json(decode_copy_field(*line).value_or("[]"))) {
    Values key;
    for (size_t i = 1; i <= table.key.size(); ++i)
      key.push_back(row.at(i).is_null() ? Value() : Value(row.at(i).get<std::string>()));
    found[key] = {row.at(0), parse_tuple_address(row.back().get<std::string>())};
  }
  return found;
}

// Compares as the key's index does. If that is not possible, it compares the text. The result has the keys as they were
// given.
Result<RowsByKey> look_up_rows(const KeyedTable& table, const std::vector<Values>& keys) {
  std::vector<std::string> arrays, given, by_index, by_text;
  std::string typed_arrays, names, typed_names;
  for (size_t i = 0; i < table.key.size(); ++i) {
    std::vector<std::string> values;
    for (const Values& key : keys) values.push_back(key.at(i).value_or(""));
    const std::string literal = quote_literal(array_text(values));
    arrays.push_back(literal + "::text[]");
    names += fmt::format("{}text_{}", i == 0 ? "" : ", ", i);
    // coalesce() gives the literal the column's type.
    typed_arrays +=
        fmt::format(", coalesce({}, ARRAY(SELECT {} FROM {} t LIMIT 0))", literal, table.key[i], table.name);
    typed_names += fmt::format(", typed_{}", i);
    given.push_back(fmt::format("k.text_{}", i));
    by_index.push_back(fmt::format("{} {} k.typed_{}", table.key[i], table.operators[i], i));
    by_text.push_back(output_text(table.key[i]) + " = " + given.back());
  }
  const auto read = [&](const std::string& more_arrays, const std::string& more_names, const auto& conditions) {
    return read_keyed_rows(
        table,
        fmt::format("unnest({}{}) k ({}{}), {}", schema::join(arrays), more_arrays, names, more_names, table.name),
        fmt::format("{}", fmt::join(conditions, " AND ")), given);
  };
  HELIUM_ASSIGN(RowsByKey found, read(typed_arrays, typed_names, by_index));
  if (found) return found;
  return read("", "", by_text);
}

std::string equality_of(const UniqueIndexes& indexes, const std::string& column) {
  for (const auto& [oid, operators] : indexes)
    if (operators.contains(column) && !operators.at(column).empty()) return operators.at(column);
  return "=";
}

class ReusedKeySearch {
 public:
  ReusedKeySearch(Session& target, BaseRows& base, const schema::Comparison& in_target, const KeyUse& use,
                  ReusedKey& found)
      : target_(target),
        base_(base),
        in_target_(in_target),
        use_(use),
        found_(found),
        table_(in_target.a[use.key.at(0)].parent) {}

  Status run() {
    if (!use_.is_staged) return search_values_of_diff();
    const RowSql& sql = use_.changes->sql();
    HELIUM_TRY(
        target_.execute("DECLARE used_keys CURSOR FOR " +
                        (use_.is_reference ? sql.select_written_values(use_.positions) : sql.select_updated_rows())));
    for (size_t fetched = kKeysPerBatch; fetched == kKeysPerBatch && !base_.is_missed();) {
      std::vector<Values> keys;
      fetched = 0;
      HELIUM_TRY(target_.for_each_row(fmt::format("FETCH {} used_keys", kKeysPerBatch), {}, [&](Row& row) {
        ++fetched;
        if (use_.is_reference) {
          keys.push_back(std::move(row.values));
        } else if (base_.may_be_new(row.oid(row.values.size() - 1)) || use_.changes->differs_from_base(row)) {
          Values& key = keys.emplace_back();
          for (const size_t i : use_.positions) key.push_back(row.value(1 + i));
        }
        return Status();
      }));
      if (keys.empty() || !base_.require_base()) continue;
      HELIUM_TRY(find_reused(keys));
    }
    HELIUM_TRY(target_.execute("CLOSE used_keys"));
    return {};
  }

 private:
  Status search_values_of_diff() {
    std::vector<Values> keys;
    const auto search = [&]() -> Status {
      if (!keys.empty() && base_.require_base()) {
        HELIUM_TRY(find_reused(keys));
      }
      keys.clear();
      return {};
    };
    HELIUM_TRY(use_.changes->read_new_values(use_.positions_in_diff, [&](Values key) {
      keys.push_back(std::move(key));
      return keys.size() < kKeysPerBatch ? Status() : search();
    }));
    HELIUM_TRY(search());
    return {};
  }

  bool is_other_column(schema::ObjectId id) const {
    const schema::Object& column = in_target_.a[id];
    return column.kind == schema::Kind::kColumn && column.parent == table_ && !column.has("generated") &&
           std::ranges::count(use_.key, id) == 0;
  }

  // Reads the target's names again, because the first script may have renamed or dropped some.
  Result<std::pair<KeyedTable, KeyedTable>> describe_tables() {
    const auto& [base, target, matching] = in_target_;
    HELIUM_ASSIGN(
        const std::vector<Row> present,
        target_.query(
            "SELECT attnum, attname, attrelid::regclass FROM pg_attribute WHERE attrelid = $1 AND NOT attisdropped",
            {std::to_string(target[matching.to_b[table_]].oid)}));
    HELIUM_ASSIGN(Session* const of_base, base_.session());
    HELIUM_ASSIGN(const UniqueIndexes indexes, read_unique_indexes(target_, target[matching.to_b[table_]].oid));
    HELIUM_ASSIGN(const UniqueIndexes indexes_of_base, read_unique_indexes(*of_base, base[table_].oid));
    const std::string only = base[table_].has("partition key") ? "" : "ONLY ";
    KeyedTable before{of_base, only + base.full_name(table_)}, now{&target_};
    const auto add = [&](auto list, schema::ObjectId id) {
      for (const Row& row : present) {
        if (matching.to_b[id] == schema::kNone || row.number(0) != target[matching.to_b[id]].number) continue;
        (before.*list).push_back("t." + quote_identifier(base[id].name));
        (now.*list).push_back("t." + quote_identifier(row.text(1)));
        if (list == &KeyedTable::key) {
          before.unquoted_key.push_back(base[id].name);
          now.unquoted_key.push_back(row.text(1));
          before.operators.push_back(equality_of(indexes_of_base, base[id].name));
          now.operators.push_back(equality_of(indexes, row.text(1)));
        }
        now.name = only + row.text(2);
      }
    };
    for (const schema::ObjectId id : use_.key) add(&KeyedTable::key, id);
    for (schema::ObjectId id = 0; id < base.size(); ++id)
      if (is_other_column(id)) add(&KeyedTable::values, id);
    return std::pair(before, now);
  }

  Status find_reused(const std::vector<Values>& keys) {
    HELIUM_ASSIGN(const auto tables, describe_tables());
    const auto& [in_base, in_target] = tables;
    if (in_base.key.size() < use_.key.size()) return {};
    HELIUM_ASSIGN(const RowsByKey before, look_up_rows(in_base, keys));
    HELIUM_ASSIGN(const RowsByKey now, look_up_rows(in_target, keys));
    if (!before || !now) {
      for (const Values& key : keys) add_found(key);
      return {};
    }
    std::vector<TuplePair> changed;
    for (int64_t i = 0; i < std::ssize(keys); ++i) {
      const auto old = before->find(keys[i]), present = now->find(keys[i]);
      if (old == before->end() || present == now->end()) continue;
      const TuplePair pair{old->second.address, present->second.address, i, old->second.hash == present->second.hash};
      if (!pair.has_equal_values || pair.a != pair.b) changed.push_back(pair);
    }
    HELIUM_ASSIGN(const OtherRows others, base_.find_other_rows({*in_base.session, in_base.unquoted_key},
                                                                {target_, in_target.unquoted_key}, changed));
    for (const int64_t id : others.ids) add_found(keys[id]);
    return {};
  }

  void add_found(const Values& key) {
    std::vector<std::string> texts;
    for (const Value& value : key) texts.push_back(value.value_or("NULL"));
    if (++found_.count <= kNamedKeysMax) found_.values.push_back(schema::join(texts));
  }

  Session& target_;
  BaseRows& base_;
  const schema::Comparison& in_target_;
  const KeyUse& use_;
  ReusedKey& found_;
  const schema::ObjectId table_;
};

// `column` and `key_column` are objects of the source. Returns false if the merge does not write the one, or the base
// lacks the other.
bool add_used_column(KeyUse& use, const schema::Comparison& diff, schema::ObjectId column,
                     schema::ObjectId key_column) {
  if (column == schema::kNone || key_column == schema::kNone || diff.matching.to_a[key_column] == schema::kNone)
    return false;
  const std::vector<Column>& staged = use.changes->layout().columns;
  const auto found = std::ranges::find_if(staged, [&](const Column& each) {
    return each.role != ColumnRole::kTargetOnly &&
           use.changes->changes().columns[each.position].name == diff.b[column].name;
  });
  use.positions.push_back(found - staged.begin());
  use.key.push_back(diff.matching.to_a[key_column]);
  use.is_staged &= found != staged.end();
  const std::vector<DiffColumn>& in_diff = use.changes->changes().columns;
  const auto stored = std::ranges::find(in_diff, diff.b[column].name, &DiffColumn::name);
  use.positions_in_diff.push_back(stored - in_diff.begin());
  return found != staged.end() || (stored != in_diff.end() && stored->is_generated);
}

std::optional<KeyUse> find_use_by_updates(const schema::Comparison& diff, const schema::CatalogIndex& index,
                                          const StagedTable& changes, schema::ObjectId table) {
  if (changes.outcome().writes.updated + changes.outcome().writes.deleted == 0) return std::nullopt;
  KeyUse use{&changes};
  for (const size_t position : changes.changes().key) {
    const schema::ObjectId id = index.find_part(table, schema::Kind::kColumn, changes.changes().columns[position].name);
    if (!add_used_column(use, diff, id, id)) return std::nullopt;
  }
  return use;
}

void add_foreign_keys(const schema::Catalog& catalog, const auto& to_source, std::set<ColumnPairs>& keys) {
  const schema::CatalogIndex index(catalog);
  const auto column_of = [&](schema::ObjectId table, int number) {
    for (const schema::ObjectId id : index.parts_of(table, schema::Kind::kColumn))
      if (catalog[id].number == number) return to_source(id);
    return schema::kNone;
  };
  for (const schema::Object& key : catalog.objects) {
    if (!schema::is_foreign_key(key) || key.link == schema::kNone) continue;
    std::istringstream text(key.detail("column numbers"));  // The referenced columns are the second half.
    const std::vector<int> numbers{std::istream_iterator<int>(text), {}};
    ColumnPairs pairs;
    for (size_t i = 0, count = numbers.size() / 2; i < count; ++i)
      pairs.emplace_back(column_of(key.parent, numbers[i]), column_of(key.link, numbers[count + i]));
    if (!pairs.empty() && pairs[0].first != schema::kNone) keys.insert(pairs);
  }
}

std::vector<KeyUse> find_key_uses(const schema::SchemaMerge& merge, const std::list<StagedTable>& tables) {
  const schema::Comparison& diff = merge.source();
  const std::set<ColumnPairs> foreign_keys = list_foreign_keys(merge);
  const schema::CatalogIndex index(diff.b);
  std::vector<KeyUse> uses;
  for (const StagedTable& changes : tables) {
    const schema::ObjectId table = diff.b.find_relation(changes.changes().b->oid);
    if (table == schema::kNone || changes.outcome().writes == WriteCounts()) continue;
    if (const auto use = find_use_by_updates(diff, index, changes, table); use && !use->key.empty())
      uses.push_back(*use);
    for (const ColumnPairs& pairs : foreign_keys) {
      KeyUse use{.changes = &changes, .is_reference = true};
      const auto add = [&](const auto& pair) { return add_used_column(use, diff, pair.first, pair.second); };
      if (diff.b.root_of(diff.b[pairs[0].first].parent) == diff.b.root_of(table) && std::ranges::all_of(pairs, add))
        uses.push_back(use);
    }
  }
  return uses;
}

}  // namespace

std::set<ColumnPairs> list_foreign_keys(const schema::SchemaMerge& merge) {
  const schema::Comparison& diff = merge.source();
  const auto from_target = [&](schema::ObjectId id) {
    const schema::ObjectId in_base = merge.target().matching.to_a[id];
    return in_base == schema::kNone ? in_base : diff.matching.to_b[in_base];
  };
  std::set<ColumnPairs> foreign_keys;
  add_foreign_keys(diff.b, std::identity(), foreign_keys);
  add_foreign_keys(merge.target().b, from_target, foreign_keys);
  return foreign_keys;
}

Result<std::set<ReusedKey>> find_keys_reused_in_target(Session& target, BaseRows& base,
                                                       const schema::SchemaMerge& merge,
                                                       const std::list<StagedTable>& tables) {
  std::set<ReusedKey> found;
  const std::vector<KeyUse> uses = find_key_uses(merge, tables);
  if (uses.empty()) return found;
  const schema::Comparison& in_target = merge.target();
  HELIUM_ASSIGN(const auto written, base.find_tables_with_changed_blocks(target, in_target));
  for (const KeyUse& use : uses) {
    const schema::ObjectId table = in_target.a[use.key[0]].parent, counterpart = in_target.matching.to_b[table];
    const auto is_its_root = [&](const auto& each) { return each.second == in_target.a.root_of(table); };
    if (counterpart == schema::kNone || std::ranges::none_of(written, is_its_root)) continue;
    ReusedKey keys{in_target.b.full_name(counterpart), use.changes->layout().display_name()};
    HELIUM_TRY(ReusedKeySearch(target, base, in_target, use, keys).run());
    if (keys.count > 0) found.insert(std::move(keys));
  }
  return found;
}

}  // namespace helium::diff::merge
