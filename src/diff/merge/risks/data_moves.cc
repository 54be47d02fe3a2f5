#include "diff/merge/risks/data_moves.h"

#include <algorithm>
#include <map>

#include "diff/merge/risks/migration_signs.h"

namespace helium::diff::merge {
namespace {

using schema::Kind;
using schema::kNone;
using schema::ObjectId;

class MoveFinder {
 public:
  MoveFinder(const DiffReader& diff, const schema::SchemaMerge& merge, const MigrationSigns& signs)
      : diff_(diff),
        comparison_(merge.source()),
        signs_(signs),
        base_(comparison_.a),
        source_(comparison_.b),
        index_(source_) {}

  Result<DataMoves> run() && {
    result_.drops_data = !signs_.drop.empty();
    result_.may_convert = !signs_.retyped_columns.empty() || !signs_.rewritten_columns.empty();
    for (const ObjectId column : signs_.columns_with_new_sequence)
      add(DataMove::Kind::kConverted, in_base(source_[column].parent), "gave a new sequence to", column);
    std::map<uint32_t, ObjectId> tables;
    for (ObjectId id = 0; id < source_.size(); ++id) {
      if (source_[id].kind == Kind::kTable) tables[source_[id].oid] = id;
    }
    for (const DiffTable& changes : diff_.summary().tables)
      if (changes.b && tables.contains(changes.b->oid)) HELIUM_TRY(examine_table(changes, tables[changes.b->oid]));
    examine_removed_partitions(tables);
    for (const ObjectId column : signs_.retyped_columns) {
      const schema::Object& old = base_[in_base(column)];
      const bool is_converted = result_.converted_columns.contains(column);
      if (is_converted || !schema::converts_by_assignment(old.get("type"), source_[column].get("type")))
        add(is_converted ? DataMove::Kind::kConverted : DataMove::Kind::kRetyped, old.parent, "converted", column);
    }
    for (const auto& [column, is_certain] : signs_.rewritten_columns) {
      const bool has_other_values = result_.converted_columns.contains(column);
      const ObjectId table = source_[column].parent;
      if (has_other_values || is_certain)
        result_.moves.push_back(
            {DataMove::Kind::kConverted, in_base(table), describe_conversion(source_, column), table});
      if (!signs_.has_replaced_enum) result_.converted_columns.erase(column);  // The scripts need not change its type.
    }
    return std::move(result_);
  }

 private:
  ObjectId in_base(ObjectId id) const { return comparison_.matching.to_a[id]; }

  bool is_new_column(ObjectId id) const { return in_base(id) == kNone || signs_.columns_of_migrations.contains(id); }

  void add(DataMove::Kind kind, ObjectId base_table, const std::string& verb, ObjectId id) {
    result_.moves.push_back({kind, base_table, verb + " " + source_.describe(id),
                             source_[id].kind == Kind::kTable ? id : source_[id].parent});
  }

  // The rows of a dropped partition may be in any table, like those of a dropped table. A detached partition keeps its
  // rows, so only copies in its former tree matter.
  void examine_removed_partitions(const std::map<uint32_t, ObjectId>& tables) {
    std::set<ObjectId> roots_with_inserts;
    std::set<uint32_t> tables_with_deletes;
    for (const DiffTable& changes : diff_.summary().tables) {
      if (changes.a && changes.deleted > 0) tables_with_deletes.insert(changes.a->oid);
      if (changes.b && changes.inserted > 0 && tables.contains(changes.b->oid))
        roots_with_inserts.insert(source_.root_of(tables.at(changes.b->oid)));
    }
    for (ObjectId id = 0; id < base_.size() && !roots_with_inserts.empty(); ++id) {
      if (!schema::has_left_its_tree(comparison_, id) || base_[id].has("partition key")) continue;
      const ObjectId root = source_.root_of(comparison_.matching.to_b[base_.root_of(id)]);
      if (comparison_.matching.to_b[id] == kNone ? tables_with_deletes.contains(base_[id].oid)
                                                 : roots_with_inserts.contains(root))
        result_.moves.push_back({DataMove::Kind::kMoved, id, "may have moved the rows of " + base_.describe(id)});
    }
  }

  Status examine_table(const DiffTable& changes, ObjectId table) {
    if (!changes.a) {
      if (in_base(source_.root_of(table)) == kNone) add(DataMove::Kind::kNewTable, kNone, "filled", table);
      return {};
    }
    HELIUM_TRY(examine_renamed_columns(changes, table));
    const size_t earlier_moves = result_.moves.size();
    std::map<size_t, ObjectId> watched;  // by the position in the diff
    for (size_t i = 0; i < changes.columns.size(); ++i) {
      const ObjectId id = index_.find_part(table, Kind::kColumn, changes.columns[i].name);
      if (id == kNone || changes.columns[i].is_generated) continue;
      if (signs_.rewritten_columns.contains(id) && std::ranges::count(changes.key, i) > 0 &&
          !signs_.has_replaced_enum) {
        HELIUM_ASSIGN(const bool is_suspect, may_have_converted_keys(changes));
        if (is_suspect) result_.converted_columns.insert(id);
        continue;
      }
      if (is_new_column(id) || signs_.retyped_columns.contains(id) || signs_.rewritten_columns.contains(id) ||
          (signs_.has_replaced_enum && !source_[id].dependencies.empty()))
        watched[i] = id;
    }
    HELIUM_ASSIGN(const std::set<ObjectId> changed, find_changed_columns(changes, std::move(watched)));
    for (const ObjectId column : changed) {
      if (is_new_column(column)) add(DataMove::Kind::kFilled, in_base(table), "filled", column);
      if (!is_new_column(column) || signs_.retyped_columns.contains(column)) result_.converted_columns.insert(column);
    }
    const std::string& change = signs_.of(table);
    const bool is_converted =
        std::ranges::any_of(changed, [&](ObjectId id) { return signs_.retyped_columns.contains(id); });
    if (!change.empty() && result_.moves.size() == earlier_moves && !is_converted &&
        (changes.updated + changes.deleted > 0 || result_.drops_data || signs_.drops_other_data))
      add(DataMove::Kind::kChangedRows, in_base(table), change + " and rows of", table);
    return {};
  }

  Status examine_renamed_columns(const DiffTable& changes, ObjectId table) {
    for (size_t i = 0; i < changes.columns.size() && changes.updated > 0; ++i) {
      const DiffColumn& column = changes.columns[i];
      if (column.old_name.empty() || column.old_name == column.name) continue;
      uint64_t rows = 0;
      HELIUM_TRY(diff_.read_rows(changes.id, {}, [&](const RowChange& row) -> Result<bool> {
        if (row.change != Change::kUpdate) return true;
        const auto old = split_copy_line(row.old_line, changes.columns.size()),
                   now = split_copy_line(row.new_line, changes.columns.size());
        rows += old && now && (*old)[i] != (*now)[i];
        return true;
      }));
      const ObjectId id = index_.find_part(table, Kind::kColumn, column.name);
      if (rows == 0 || id == kNone) continue;
      add(DataMove::Kind::kRenamed, in_base(table), "renamed and rewrote", id);
      result_.moves.back().rows = rows;
    }
    return {};
  }

  // Returns true if a row's values have come back under another key, or if rows were replaced and none was updated.
  Result<bool> may_have_converted_keys(const DiffTable& changes) const {
    std::map<size_t, bool> is_old_by_hash;  // of the other values
    bool has_moved = false;
    const auto note = [&](std::string_view line, bool is_old) {
      const auto values = split_copy_line(line, changes.columns.size());
      std::string others;
      for (size_t i = 0; values && i < changes.columns.size(); ++i)
        if (std::ranges::count(changes.key, i) == 0 && !changes.columns[i].is_generated)
          others.append((*values)[i]) += '\t';
      has_moved |= is_old_by_hash.emplace(std::hash<std::string>()(others), is_old).first->second != is_old;
    };
    HELIUM_TRY(diff_.read_rows(changes.id, {}, [&](const RowChange& row) -> Result<bool> {
      if (row.change != Change::kInsert) note(row.old_line, true);
      if (row.change != Change::kDelete) note(row.new_line, false);
      return !has_moved;
    }));
    return has_moved || (changes.updated == 0 && changes.deleted > 0 && changes.inserted > 0);
  }

  // Returns the watched columns that have another value in a row of the base.
  Result<std::set<ObjectId>> find_changed_columns(const DiffTable& changes, std::map<size_t, ObjectId> watched) const {
    std::set<ObjectId> changed;
    if (watched.empty()) return changed;
    const auto visit = [&](const RowChange& row) -> Result<bool> {
      if (row.change == Change::kDelete || (row.change == Change::kInsert && changes.deleted == 0)) return true;
      const bool is_update = row.change == Change::kUpdate;
      const auto now = split_copy_line(row.new_line, changes.columns.size());
      const auto old = is_update ? split_copy_line(row.old_line, changes.columns.size()) : now;
      if (!now || !old) return fail(ErrorCode::kCorrupt, "read the diff file: a row has the wrong number of columns");
      std::erase_if(watched, [&](const auto& entry) {
        const auto& [i, id] = entry;
        const DiffColumn& column = changes.columns[i];
        const bool is_number = column.type.starts_with("numeric");
        // An insert may be a deleted row in a new form, if its key does not identify it.
        const bool is_unpaired = changes.key.empty() || std::ranges::find(changes.key, i) != changes.key.end();
        const bool differs =
            is_update ? (is_number ? without_padding((*old)[i]) != without_padding((*now)[i]) : (*old)[i] != (*now)[i])
                      : is_unpaired && (!column.old_name.empty() || decode_copy_field((*now)[i]) != column.fill);
        if (differs) changed.insert(id);
        return differs;
      });
      return !watched.empty();
    };
    HELIUM_TRY(diff_.read_rows(changes.id, {}, visit));
    return changed;
  }

  const DiffReader& diff_;
  const schema::Comparison& comparison_;
  const MigrationSigns& signs_;
  const schema::Catalog &base_, &source_;
  const schema::CatalogIndex index_;
  DataMoves result_;
};

}  // namespace

std::string_view without_padding(std::string_view number) {
  if (!number.contains('.') || number.find_first_not_of("-.0123456789") != number.npos) return number;
  number = number.substr(0, number.find_last_not_of('0') + 1);
  return number.substr(0, number.size() - number.ends_with('.'));
}

Result<DataMoves> find_data_moves(const DiffReader& diff, const schema::SchemaMerge& merge,
                                  const MigrationSigns& signs) {
  return MoveFinder(diff, merge, signs).run();
}

}  // namespace helium::diff::merge
