#include "compute/transfer/copy/masking_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <set>
#include <utility>

namespace helium::transfer {
namespace {

// The key name of a join group is this prefix and the group's name. Other key names begin with a quotation mark.
constexpr std::string_view kGroupKeyPrefix = "group ";

// Returns a format whose pseudonyms suit the columns of both formats.
HashFormat common_format(const HashFormat& a, const HashFormat& b) {
  const size_t shorter = std::min(a.max_length, b.max_length);
  return {.max_length = shorter != 0 ? shorter : std::max(a.max_length, b.max_length),
          .is_unique = a.is_unique || b.is_unique,
          .ignores_case = a.ignores_case || b.ignores_case,
          .ignores_padding = a.ignores_padding || b.ignores_padding};
}

template <typename Table>
auto* column_named(Table& table, const std::string& name) {
  const auto found = std::ranges::find(table.columns, name, &SourceColumn::name);
  return found == table.columns.end() ? nullptr : &*found;
}

// Says that the column `to` can inherit the mask of the column `from`, through a foreign key or from a parent table.
struct Inheritance {
  const SourceTable *from_table, *to_table;
  SourceColumn *from, *to;
  std::optional<size_t> key;
};

// Divides columns into disjoint sets. A column that was never joined is alone in its set.
class ColumnSets {
 public:
  // Returns the same column for all columns of a set.
  const SourceColumn* find(const SourceColumn* column) {
    for (auto link = links_.find(column); link != links_.end(); link = links_.find(column)) {
      if (const auto next = links_.find(link->second); next != links_.end()) link->second = next->second;
      column = link->second;
    }
    return column;
  }
  void join(const SourceColumn* a, const SourceColumn* b) {
    a = find(a);
    b = find(b);
    if (a != b) links_[b] = a;
  }

 private:
  std::map<const SourceColumn*, const SourceColumn*> links_;
};

class MaskingPlanner {
 public:
  explicit MaskingPlanner(SourceDatabase& database) : database_(database) {}

  std::vector<std::string> run(const std::vector<MaskingRule>& rules, bool keeps_unlisted) {
    apply_rules(rules);
    find_emptied_tables();
    find_inheritances();
    // Masks spread first, so that a column is never kept because of its table's rule or of a second source.
    inherit_masks(/*only_masked=*/true);
    inherit_masks();
    const std::set<const SourceColumn*> unsafe_to_keep = find_references_to_masked_results();
    // A column that can inherit waits for its source. It remains without a mask only in a cycle of foreign keys, or if
    // the source's table is not copied.
    for (const bool includes_heirs : {false, true}) {
      for_each_column([&](const SourceTable& table, SourceColumn& column) {
        if (column.mask || (!includes_heirs && heirs_.contains(&column))) return;
        column.mask = Mask();
        column.origin = table.rule && !unsafe_to_keep.contains(&column) ? MaskOrigin::kTable
                        : keeps_unlisted                                ? MaskOrigin::kDefault
                                                                        : MaskOrigin::kNone;
        column.needs_rule = column.origin == MaskOrigin::kNone;
        if (includes_heirs) inherit_masks();
      });
      inherit_masks();
    }
    for_each_stored_column([&](const SourceTable&, SourceColumn& column) {
      if (column.origin == MaskOrigin::kNone) column.mask.reset();
    });
    share_formats();
    choose_keys();
    check_foreign_keys();
    check_references_to_emptied_tables();
    for_each_stored_column([&](const SourceTable& table, SourceColumn& column) { check_fit(table, column); });
    return problems_;
  }

 private:
  using Visitor = std::function<void(const SourceTable&, SourceColumn&)>;

  // Visits the columns that are not generated. Those of a table that is not copied can still pass on a mask.
  void for_each_stored_column(const Visitor& visit) {
    for (SourceTable& table : database_.tables) {
      for (SourceColumn& column : table.columns) {
        if (!column.is_generated) visit(table, column);
      }
    }
  }

  // Visits the columns that need a mask.
  void for_each_column(const Visitor& visit) {
    for_each_stored_column([&](const SourceTable& table, SourceColumn& column) {
      if (table.is_copied) visit(table, column);
    });
  }

  void apply_rules(const std::vector<MaskingRule>& rules) {
    std::map<std::pair<std::string, std::string>, SourceTable*> tables;
    for (SourceTable& table : database_.tables) {
      tables[{table.schema, table.name}] = &table;
      table.is_copied = !table.is_unlogged && !table.extension_filter;
    }
    for (const MaskingRule& rule : rules) {
      if (rule.database != database_.name) continue;
      const std::string label = fmt::format("{}.{}.{}.{}", rule.database, rule.schema, rule.table, rule.column);
      const auto table = tables.find({rule.schema, rule.table});
      SourceColumn* column = table == tables.end() ? nullptr : column_named(*table->second, rule.column);
      const MaskKind kind = rule.mask.kind;
      if (table != tables.end() && rule.column == kWholeTable && (column == nullptr || kind == MaskKind::kEmpty)) {
        if (kind == MaskKind::kKeep || kind == MaskKind::kEmpty) {
          table->second->rule = kind;
          table->second->is_copied = !table->second->is_unlogged;
        } else {
          problems_.push_back(label + " is a whole table, whose rule must be 'keep' or 'empty'");
        }
      } else if (column == nullptr) {
        problems_.push_back(
            fmt::format("the rule for {} names no column of a table{}", label,
                        table == tables.end() ? " (a partition uses the rules of its root table)" : ""));
      } else if (column->is_generated) {
        if (kind != MaskKind::kKeep)
          problems_.push_back(label + " is generated, so mask the columns from which it is computed instead");
      } else {
        column->mask = rule.mask;
        column->origin = MaskOrigin::kRule;
        column->join_group = rule.join_group;
        table->second->is_copied = !table->second->is_unlogged;
      }
    }
  }

  // A query on a table also returns the rows of its children, so they are emptied unless they have their own rule.
  void find_emptied_tables() {
    const auto is_emptied = [&](size_t index) { return database_.tables[index].is_emptied; };
    for (bool has_changed = true; std::exchange(has_changed, false);) {
      for (SourceTable& table : database_.tables) {
        if (table.is_emptied) continue;
        table.is_emptied = table.rule ? table.rule == MaskKind::kEmpty : std::ranges::any_of(table.parents, is_emptied);
        table.is_copied &= !table.is_emptied;
        has_changed |= table.is_emptied;
      }
    }
  }

  // Returns the foreign keys whose referenced column is generated, and may be computed from a masked column.
  std::set<const SourceColumn*> find_references_to_masked_results() const {
    std::set<const SourceColumn*> found;
    for (const SourceForeignKey& key : database_.foreign_keys) {
      const SourceTable& referenced = database_.tables[key.referenced_table];
      for (const SourceForeignKey::Pair& pair : key.pairs) {
        const SourceColumn* source = column_named(referenced, pair.referenced_column);
        if (source && source->is_generated && std::ranges::any_of(referenced.columns, &SourceColumn::is_masked))
          found.insert(column_named(database_.tables[key.table], pair.column));
      }
    }
    return found;
  }

  void find_inheritances() {
    const auto add = [&](SourceTable& from_table, const std::string& from_name, SourceTable& to_table,
                         const std::string& to_name, std::optional<size_t> key) {
      SourceColumn *from = column_named(from_table, from_name), *to = column_named(to_table, to_name);
      if (!from || !to || from == to || from->is_generated || to->is_generated) return;
      inheritances_.push_back({&from_table, &to_table, from, to, key});
      heirs_.insert(to);
      if (key && from_table.is_copied)
        to->references = fmt::format("{}.{}.{}", from_table.schema, from_table.name, from_name);
    };
    for (size_t index = 0; index < database_.foreign_keys.size(); ++index) {
      const SourceForeignKey& key = database_.foreign_keys[index];
      for (const SourceForeignKey::Pair& pair : key.pairs) {
        add(database_.tables[key.referenced_table], pair.referenced_column, database_.tables[key.table], pair.column,
            index);
      }
    }
    for (SourceTable& table : database_.tables) {
      for (const size_t parent : table.parents) {
        for (const SourceColumn& column : table.columns)
          add(database_.tables[parent], column.name, table, column.name, std::nullopt);
      }
    }
  }

  // A column that still needs a rule passes on its placeholder mask with the origin kNone.
  void inherit_masks(bool only_masked = false) {
    for (bool has_changed = true; std::exchange(has_changed, false);) {
      for (const Inheritance& each : inheritances_) {
        if (each.to->mask || !each.from->mask || (only_masked && !each.from->is_masked())) continue;
        each.to->mask = each.from->mask;
        each.to->via_key = each.key ? each.key : each.from->via_key;
        if (each.from->origin != MaskOrigin::kNone)
          each.to->origin = each.key ? MaskOrigin::kForeignKey : MaskOrigin::kParentTable;
        has_changed = true;
      }
    }
  }

  // Gives the columns that can join one format, so that equal values get equal pseudonyms.
  void share_formats() {
    ColumnSets sets;
    for (const Inheritance& each : inheritances_) sets.join(each.from, each.to);
    std::map<std::string, const SourceColumn*> groups;
    for_each_stored_column([&](const SourceTable&, SourceColumn& column) {
      if (!column.join_group.empty()) sets.join(groups.emplace(column.join_group, &column).first->second, &column);
    });
    std::map<const SourceColumn*, HashFormat> formats;
    for_each_column([&](const SourceTable&, SourceColumn& column) {
      HashFormat& format = formats[sets.find(&column)];
      format = common_format(format, column.format);
    });
    for_each_column([&](const SourceTable&, SourceColumn& column) { column.format = formats[sets.find(&column)]; });
  }

  // Columns share a key only if they must join. Otherwise someone who knows the original values of one column, as
  // anyone does for a serial key, could look up those of the others.
  void choose_keys() {
    ColumnSets sets;
    for (const Inheritance& each : inheritances_) {
      if (each.from->mask && each.to->mask && each.from->mask->kind == each.to->mask->kind)
        sets.join(each.from, each.to);
    }
    std::map<const SourceColumn*, std::string> group_of_set, name_of_set;
    for_each_stored_column([&](const SourceTable& table, SourceColumn& column) {
      name_of_set.emplace(sets.find(&column), quote_identifier(database_.name) + "." + quote_identifier(table.schema) +
                                                  "." + quote_identifier(table.name) + "." +
                                                  quote_identifier(column.name));
      if (column.join_group.empty()) return;
      const std::string& group = group_of_set.emplace(sets.find(&column), column.join_group).first->second;
      if (group != column.join_group) {
        problems_.push_back(fmt::format("{} has the join group '{}', but a foreign key or a parent table connects it "
                                        "to the join group '{}'",
                                        database_.label(table, column), column.join_group, group));
      }
    });
    for (const auto& [set, group] : group_of_set) name_of_set[set] = std::string(kGroupKeyPrefix) + group;
    for_each_column(
        [&](const SourceTable&, SourceColumn& column) { column.key_name = name_of_set[sets.find(&column)]; });
  }

  void check_foreign_keys() {
    for (const Inheritance& each : inheritances_) {
      if (!each.key || !each.from->mask || !each.to->mask || !each.to_table->is_copied) continue;
      const MaskKind own = each.to->mask->kind, referenced = each.from->mask->kind;
      const bool is_chosen_value =
          each.to->origin == MaskOrigin::kRule && (own == MaskKind::kConstant || own == MaskKind::kExpression);
      if (own == referenced || own == MaskKind::kNull || is_chosen_value) continue;
      problems_.push_back(fmt::format("{} has the rule '{}', but it refers to {}, which has the rule '{}'",
                                      database_.label(*each.to_table, *each.to), name_of(own),
                                      database_.label(*each.from_table, *each.from), name_of(referenced)));
    }
  }

  // A foreign key with a NULL in one of its columns refers to no row.
  void check_references_to_emptied_tables() {
    for (const SourceForeignKey& key : database_.foreign_keys) {
      const SourceTable &table = database_.tables[key.table], &referenced = database_.tables[key.referenced_table];
      const auto becomes_null = [&](const SourceForeignKey::Pair& pair) {
        const SourceColumn* column = column_named(table, pair.column);
        return column && column->mask && column->mask->kind == MaskKind::kNull;
      };
      if (!table.is_copied || !referenced.is_emptied || std::ranges::any_of(key.pairs, becomes_null)) continue;
      problems_.push_back(fmt::format(
          "{}.{}.{}.{} refers to the empty table {}.{}, so it needs the rule 'null', or its table needs the rule 'empty'",
          database_.name, table.schema, table.name, key.pairs.back().column, referenced.schema, referenced.name));
    }
  }

  void check_fit(const SourceTable& table, const SourceColumn& column) {
    std::string reason = column.mask && table.is_copied ? why_unfit(column.mask->kind, column) : "";
    if (column.is_list_key && column.is_masked() && column.mask->kind != MaskKind::kExpression)
      reason = "the bounds of its list partitions would show its original values";
    if (reason.empty()) return;
    problems_.push_back(fmt::format("{} cannot have the rule '{}', because {}", database_.label(table, column),
                                    name_of(column.mask->kind), reason));
  }

  SourceDatabase& database_;
  std::vector<Inheritance> inheritances_;
  std::set<const SourceColumn*> heirs_;
  std::vector<std::string> problems_;
};

bool is_read(const SourceColumn& column) {
  return column.mask->kind != MaskKind::kNull && column.mask->kind != MaskKind::kConstant;
}

void append_escaped(std::string_view text, std::string& out) {
  for (const char c : text) {
    const size_t special = std::string_view("\\\t\n\r").find(c);
    if (special != text.npos) out += '\\';
    out += special != text.npos ? "\\tnr"[special] : c;
  }
}

}  // namespace

std::vector<std::string> plan_masking(SourceDatabase& database, const std::vector<MaskingRule>& rules,
                                      bool keeps_unlisted) {
  return MaskingPlanner(database).run(rules, keeps_unlisted);
}

std::vector<std::string> plan_join_groups(std::span<SourceDatabase> databases) {
  std::map<std::string, std::vector<std::pair<std::string, SourceColumn*>>> groups;
  for (SourceDatabase& database : databases) {
    for (SourceTable& table : database.tables) {
      for (SourceColumn& column : table.columns) {
        if (column.key_name.starts_with(kGroupKeyPrefix))
          groups[column.key_name.substr(kGroupKeyPrefix.size())].emplace_back(database.label(table, column), &column);
      }
    }
  }
  std::vector<std::string> problems;
  for (const auto& [group, members] : groups) {
    HashFormat format;
    for (const auto& [label, column] : members) format = common_format(format, column->format);
    const auto& [first_label, first] = members.front();
    for (const auto& [label, column] : members) {
      const MaskKind kind = column->mask->kind;
      if (!why_unfit(kind, *column).empty()) continue;  // plan_masking() has reported that.
      column->format = format;
      std::string reason = why_unfit(kind, *column);
      if (kind != first->mask->kind) {
        reason =
            fmt::format("it has the rule '{}' and {} has '{}'", name_of(kind), first_label, name_of(first->mask->kind));
      } else if (kind == MaskKind::kNumber && column->type != first->type) {
        reason = fmt::format("the rule 'number' gives different results for its type {} and for the type {} of {}",
                             column->type_name, first->type_name, first_label);
      }
      if (!reason.empty())
        problems.push_back(fmt::format("{} cannot be in the join group '{}', because {}", label, group, reason));
    }
  }
  return problems;
}

std::string why_unfit(MaskKind kind, const SourceColumn& column) {
  using enum MaskKind;
  if (kind == kKeep) return "";
  if (kind == kEmpty) return "that is a rule for a whole table";
  if (column.is_generated) return "it is generated";
  if (kind == kNull) return column.is_nullable ? "" : "it is NOT NULL";
  if (kind == kConstant) return column.is_unique_alone ? "it is unique" : "";
  if (kind == kExpression) return "";
  if ((kind == kNumber && column.type == ValueType::kNumber) || (kind == kUuid && column.type == ValueType::kUuid))
    return "";
  if (column.type != ValueType::kText) return "it has the type " + column.type_name;
  const size_t hash_length = column.format.is_unique ? kUniqueHashLength : 1;
  const size_t needed = kind == kEmail  ? kEmailSuffixLength + hash_length
                        : kind == kUuid ? kUuidLength
                        : kind == kName ? hash_length
                                        : 1;
  if (column.format.max_length == 0 || column.format.max_length >= needed) return "";
  return fmt::format("the rule needs {} characters and only {} fit", needed, column.format.max_length);
}

std::string quote_identifier(std::string_view name) {
  std::string quoted = "\"";
  for (const char c : name) quoted.append(c == '"' ? 2 : 1, c);
  return quoted + '"';
}

std::string value_sql(const SourceDatabase& database, const SourceTable& table, const SourceColumn& column) {
  if (column.mask->kind != MaskKind::kExpression) return quote_identifier(column.name);
  if (!column.via_key) return "(" + column.mask->argument + "\n)";  // The line break ends a comment.
  // The expression uses the columns of the referenced table, so it is evaluated on the referenced row.
  const SourceForeignKey& key = database.foreign_keys[*column.via_key];
  const SourceTable& referenced = database.tables[key.referenced_table];
  std::string condition, value;
  for (const SourceForeignKey::Pair& pair : key.pairs) {
    condition += fmt::format("{}helium_row.{} {} {}.{}", condition.empty() ? "" : " AND ",
                             quote_identifier(pair.referenced_column), pair.equality, quote_identifier(table.name),
                             quote_identifier(pair.column));
    const SourceColumn* source = column_named(referenced, pair.referenced_column);
    if (pair.column == column.name && value.empty()) value = value_sql(database, referenced, *source);
  }
  return fmt::format("(SELECT {} FROM (SELECT * FROM {} helium_row WHERE {}) {})", value, key.referenced_sql, condition,
                     quote_identifier(referenced.name));
}

RowMasker::RowMasker(const SourceTable& table, const KeyedHash& hash) {
  for (const SourceColumn& column : table.columns) {
    if (column.is_generated) continue;
    loaded_.push_back(&column);
    hashes_.push_back(hash.for_group(column.key_name));
    if (is_read(column)) read_.push_back(&column);
  }
  if (read_.empty() && !loaded_.empty()) read_.push_back(loaded_.front());  // COPY needs a column to list the rows.
}

bool RowMasker::append(std::string_view line, std::string& out) const {
  if (!line.ends_with('\n')) return false;
  if (read_.empty() ? line.size() != 1 : static_cast<size_t>(std::ranges::count(line, '\t')) + 1 != read_.size())
    return false;
  for (size_t i = 0; i < loaded_.size(); ++i) {
    const SourceColumn* column = loaded_[i];
    const KeyedHash& hash = hashes_[i];
    if (i > 0) out += '\t';
    std::string_view field = "\\N";
    if (is_read(*column)) {
      field = line.substr(0, std::min(line.find('\t'), line.size() - 1));
      line.remove_prefix(field.size() + 1);
    }
    using enum MaskKind;
    const MaskKind kind = column->mask->kind;
    if (kind == kConstant)
      append_escaped(column->mask->argument, out);
    else if (field == "\\N" || kind == kKeep || kind == kExpression)
      out += field;
    else if (kind == kEmail)
      out += hash.email(field, column->format);
    else if (kind == kName)
      out += hash.name(field, column->format);
    else if (kind == kUuid)
      out += hash.uuid(field, column->format);
    else
      out += column->type == ValueType::kNumber ? hash.number(field) : hash.digits_of_text(field, column->format);
  }
  out += '\n';
  return true;
}

}  // namespace helium::transfer
