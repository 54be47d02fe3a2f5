#include "diff/merge/risks/keys_reused_in_target.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <sstream>

#include "common/base/text/json.h"
#include "diff/base/queries.h"
#include "diff/base/quote.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::merge {
namespace {

constexpr size_t kKeysPerBatch = 50'000;

// The staged changes that use a key.
struct KeyUse {
  const StagedTable* changes;
  std::vector<size_t> positions{};      // in the layout of `changes`
  std::vector<schema::ObjectId> key{};  // the columns of the base, in the same order
  bool is_reference = false;
};

// A table in the base or in the target. The names are quoted.
struct KeyedTable {
  Session* session;
  std::string name{};
  std::vector<std::string> key{}, identity{};

  std::string identity_hash() const {
    return fmt::format("hashtextextended(concat(ROW({})) COLLATE \"C\", 0)", schema::join(identity));
  }
};

// The hash of each row's identity by its key. It is absent if the table cannot be read.
using IdentityHashes = std::optional<std::map<Values, std::string>>;

Result<IdentityHashes> read_identities(const KeyedTable& table, const std::string& from, const std::string& condition) {
  std::vector<std::string> texts;
  for (const std::string& column : table.key) texts.push_back(output_text(column));
  HELIUM_ASSIGN(
      const auto line,
      try_read_line(
          *table.session,
          fmt::format(
              "SELECT json_agg(v) FROM (SELECT DISTINCT ARRAY[{}::text, {}] v FROM {} t WHERE {} LIMIT {}) found",
              table.identity_hash(), schema::join(texts), from, condition, kKeysPerBatch)));
  if (!line) return std::nullopt;
  std::map<Values, std::string> found;
  for (const nlohmann::json& row : parse_json(decode_copy_field(*line).value_or("[]"))) {
    Values key;
    for (size_t i = 1; i <= table.key.size(); ++i)
      key.push_back(row.at(i).is_null() ? Value() : Value(row.at(i).get<std::string>()));
    found[key] = row.at(0);
  }
  return found;
}

// Compares in the columns' own types, which can use the index. If that is not possible, it compares their text.
Result<IdentityHashes> look_up_identities(const KeyedTable& table, const std::vector<Values>& keys) {
  std::vector<std::string> typed_arrays, texts, text_arrays;
  for (size_t i = 0; i < table.key.size(); ++i) {
    std::vector<std::string> values;
    for (const Values& key : keys) values.push_back(key.at(i).value_or(""));
    const std::string literal = quote_literal(array_text(values));
    typed_arrays.push_back(
        fmt::format("coalesce({}, ARRAY(SELECT {} FROM {} t LIMIT 0))", literal, table.key[i], table.name));
    texts.push_back(output_text(table.key[i]));
    text_arrays.push_back(literal + "::text[]");
  }
  const auto read = [&](const auto& columns, const auto& arrays) {
    return read_identities(
        table, table.name,
        fmt::format("({}) IN (SELECT * FROM unnest({}))", schema::join(columns), schema::join(arrays)));
  };
  HELIUM_ASSIGN(IdentityHashes found, read(table.key, typed_arrays));
  if (found) return found;
  return read(texts, text_arrays);
}

class ReusedKeySearch {
 public:
  ReusedKeySearch(Session& target, BaseRows& base, const schema::Comparison& in_target, const KeyUse& use)
      : target_(target), base_(base), in_target_(in_target), use_(use), table_(in_target.a[use.key.at(0)].parent) {}

  Result<bool> run() {
    const RowSql& sql = use_.changes->sql();
    HELIUM_TRY(
        target_.execute("DECLARE used_keys CURSOR FOR " +
                        (use_.is_reference ? sql.select_written_values(use_.positions) : sql.select_updated_rows())));
    bool is_found = false;
    for (size_t fetched = kKeysPerBatch; fetched == kKeysPerBatch && !is_found && !base_.is_missed();) {
      std::vector<Values> keys;
      fetched = 0;
      HELIUM_TRY(target_.for_each_row(fmt::format("FETCH {} used_keys", kKeysPerBatch), {}, [&](Row& row) {
        ++fetched;
        if (use_.is_reference) {
          keys.push_back(std::move(row.values));
        } else if (use_.changes->differs_from_base(row)) {
          Values& key = keys.emplace_back();
          for (const size_t i : use_.positions) key.push_back(row.value(1 + i));
        }
        return Status();
      }));
      if (keys.empty() || !base_.require_base()) continue;
      HELIUM_ASSIGN(is_found, is_any_reused(keys));
    }
    HELIUM_TRY(target_.execute("CLOSE used_keys"));
    return is_found;
  }

 private:
  // Returns the columns of the primary key that are not in the used key.
  std::vector<schema::ObjectId> rest_of_primary_key() const {
    std::vector<schema::ObjectId> columns;
    for (const schema::Object& key : in_target_.a.objects) {
      if (key.parent != table_ || key.kind != schema::Kind::kConstraint || key.detail("type") != "p") continue;
      std::ranges::copy_if(key.dependencies, std::back_inserter(columns),
                           [&](schema::ObjectId id) { return is_other_column(id); });
    }
    return columns;
  }

  bool is_other_column(schema::ObjectId id) const {
    const schema::Object& column = in_target_.a[id];
    return column.kind == schema::Kind::kColumn && column.parent == table_ && !column.has("generated") &&
           std::ranges::count(use_.key, id) == 0;
  }

  // Reads the target's names again, because the first script may have renamed or dropped some.
  Result<std::pair<KeyedTable, KeyedTable>> describe_tables(std::vector<schema::ObjectId> identity) {
    const auto& [base, target, matching] = in_target_;
    HELIUM_ASSIGN(
        const std::vector<Row> present,
        target_.query(
            "SELECT attnum, attname, attrelid::regclass FROM pg_attribute WHERE attrelid = $1 AND NOT attisdropped",
            {std::to_string(target[matching.to_b[table_]].oid)}));
    HELIUM_ASSIGN(Session* const of_base, base_.session());
    const std::string only = base[table_].has("partition key") ? "" : "ONLY ";
    KeyedTable before{of_base, only + base.full_name(table_)}, now{&target_};
    const auto add = [&](auto list, schema::ObjectId id) {
      for (const Row& row : present) {
        if (matching.to_b[id] == schema::kNone || row.number(0) != target[matching.to_b[id]].number) continue;
        (before.*list).push_back("t." + quote_identifier(base[id].name));
        (now.*list).push_back("t." + quote_identifier(row.text(1)));
        now.name = only + row.text(2);
      }
    };
    for (const schema::ObjectId id : use_.key) add(&KeyedTable::key, id);
    for (schema::ObjectId id = 0; id < base.size(); ++id)
      if (identity.empty() ? is_other_column(id) : std::ranges::count(identity, id) > 0) add(&KeyedTable::identity, id);
    return std::pair(before, now);
  }

  Result<bool> is_any_reused(const std::vector<Values>& keys) {
    const std::vector<schema::ObjectId> exact_identity = rest_of_primary_key();
    HELIUM_ASSIGN(const auto tables, describe_tables(exact_identity));
    const auto& [in_base, in_target] = tables;
    if (in_base.identity.empty() || in_base.key.size() < use_.key.size()) return false;
    HELIUM_ASSIGN(const IdentityHashes before, look_up_identities(in_base, keys));
    HELIUM_ASSIGN(const IdentityHashes now, look_up_identities(in_target, keys));
    if (!before || !now) return true;
    std::vector<std::string> replaced;
    for (const auto& [key, hash] : *before)
      if (now->contains(key) && now->at(key) != hash) replaced.push_back(hash);
    if (replaced.empty() || !exact_identity.empty()) return !replaced.empty();

    // Those rows were only updated, unless their old values have appeared under another key.
    HELIUM_ASSIGN(const std::string written,
                  base_.describe_changed_blocks(target_, in_target_, table_, in_target.name));
    HELIUM_ASSIGN(const IdentityHashes equal,
                  read_identities(in_target, written,
                                  fmt::format("{} = ANY ({}::bigint[])", in_target.identity_hash(),
                                              quote_literal(array_text(replaced)))));
    if (!equal || equal->size() == kKeysPerBatch) return true;
    std::vector<Values> other_keys;
    for (const auto& [key, hash] : *equal) other_keys.push_back(key);
    HELIUM_ASSIGN(const IdentityHashes equal_before, look_up_identities(in_base, other_keys));
    return equal_before != equal;
  }

  Session& target_;
  BaseRows& base_;
  const schema::Comparison& in_target_;
  const KeyUse& use_;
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
  return found != staged.end();
}

std::optional<KeyUse> find_use_by_updates(const schema::Comparison& diff, const schema::CatalogIndex& index,
                                          const StagedTable& changes, schema::ObjectId table) {
  const std::vector<Column>& columns = changes.layout().columns;
  // With a single other column, the changes of both sides conflict anyway.
  if (changes.outcome().writes.updated == 0 || std::ranges::count(columns, ColumnRole::kValue, &Column::role) < 2)
    return std::nullopt;
  KeyUse use{&changes};
  for (const size_t position : changes.changes().key) {
    const schema::ObjectId id = index.find_part(table, schema::Kind::kColumn, changes.changes().columns[position].name);
    if (!add_used_column(use, diff, id, id)) return std::nullopt;
  }
  return use;
}

std::optional<KeyUse> find_use_by_foreign_key(const schema::Comparison& diff, const schema::CatalogIndex& index,
                                              const StagedTable& changes, const schema::Object& key) {
  const auto column_of = [&](schema::ObjectId table, int number) {
    for (const schema::ObjectId id : index.parts_of(table, schema::Kind::kColumn))
      if (diff.b[id].number == number) return id;
    return schema::kNone;
  };
  std::istringstream text(key.detail("column numbers"));  // The referenced columns are the second half.
  const std::vector<int> numbers{std::istream_iterator<int>(text), {}};
  KeyUse use{.changes = &changes, .is_reference = true};
  for (size_t i = 0, count = numbers.size() / 2; i < count; ++i)
    if (!add_used_column(use, diff, column_of(key.parent, numbers[i]), column_of(key.link, numbers[count + i])))
      return std::nullopt;
  return use;
}

std::vector<KeyUse> find_key_uses(const schema::Comparison& diff, const std::list<StagedTable>& tables) {
  const schema::CatalogIndex index(diff.b);
  std::vector<KeyUse> uses;
  const auto add = [&](const std::optional<KeyUse>& use) {
    if (use && !use->key.empty()) uses.push_back(*use);
  };
  for (const StagedTable& changes : tables) {
    const schema::ObjectId table = diff.b.find_relation(changes.changes().b->oid);
    if (table == schema::kNone || changes.outcome().writes.inserted + changes.outcome().writes.updated == 0) continue;
    add(find_use_by_updates(diff, index, changes, table));
    for (const schema::ObjectId part : index.partition_tree(diff.b.root_of(table))) {
      for (const schema::ObjectId id : index.parts_of(part, schema::Kind::kConstraint))
        if (schema::is_foreign_key(diff.b[id]) && diff.b[id].link != schema::kNone)
          add(find_use_by_foreign_key(diff, index, changes, diff.b[id]));
    }
  }
  return uses;
}

}  // namespace

Result<std::set<ReusedKey>> find_keys_reused_in_target(Session& target, BaseRows& base,
                                                       const schema::SchemaMerge& merge,
                                                       const std::list<StagedTable>& tables) {
  std::set<ReusedKey> found;
  const std::vector<KeyUse> uses = find_key_uses(merge.source(), tables);
  if (uses.empty()) return found;
  const schema::Comparison& in_target = merge.target();
  HELIUM_ASSIGN(const auto written, base.find_tables_with_changed_blocks(target, in_target));
  for (const KeyUse& use : uses) {
    const schema::ObjectId table = in_target.a[use.key[0]].parent, counterpart = in_target.matching.to_b[table];
    const auto is_its_root = [&](const auto& each) { return each.second == in_target.a.root_of(table); };
    if (counterpart == schema::kNone || std::ranges::none_of(written, is_its_root)) continue;
    HELIUM_ASSIGN(const bool is_reused, ReusedKeySearch(target, base, in_target, use).run());
    if (is_reused) found.insert({in_target.b.full_name(counterpart), use.changes->layout().display_name()});
  }
  return found;
}

}  // namespace helium::diff::merge
