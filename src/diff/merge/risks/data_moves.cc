#include "diff/merge/risks/data_moves.h"

#include <algorithm>
#include <map>

namespace helium::diff::merge {
namespace {

using schema::Kind;
using schema::kNone;
using schema::ObjectId;

class MoveFinder {
 public:
  MoveFinder(const DiffReader& diff, const schema::SchemaMerge& merge)
      : diff_(diff),
        comparison_(merge.source()),
        selection_(merge.selection()),
        base_(comparison_.a),
        source_(comparison_.b),
        index_(source_) {}

  Result<DataMoves> run() && {
    for (ObjectId id = 0; id < base_.size(); ++id)
      if (selection_.a[id]) note_change_of_old_object(id);
    std::map<uint32_t, ObjectId> tables;
    for (ObjectId id = 0; id < source_.size(); ++id) {
      if (selection_.b[id] && in_base(id) == kNone) note_new_object(id);
      if (source_[id].kind == Kind::kTable) tables[source_[id].oid] = id;
    }
    for (const DiffTable& changes : diff_.summary().tables)
      if (changes.b && tables.contains(changes.b->oid)) HELIUM_TRY(examine_table(changes, tables[changes.b->oid]));
    for (const ObjectId column : retyped_) {
      const schema::Object& old = base_[in_base(column)];
      const bool is_converted = result_.converted_columns.contains(column);
      if (is_converted || !schema::converts_by_assignment(old.get("type"), source_[column].get("type")))
        add(is_converted ? DataMove::Kind::kConverted : DataMove::Kind::kRetyped, old.parent, "converted", column);
    }
    return std::move(result_);
  }

 private:
  ObjectId in_base(ObjectId id) const { return comparison_.matching.to_a[id]; }

  void add(DataMove::Kind kind, ObjectId base_table, const std::string& verb, ObjectId id) {
    result_.moves.push_back({kind, base_table, verb + " " + source_.describe(id)});
  }

  void note_change_of_old_object(ObjectId id) {
    const schema::Object& object = base_[id];
    const ObjectId now = comparison_.matching.to_b[id];
    const bool is_column = object.kind == Kind::kColumn && base_[object.parent].kind == Kind::kTable;
    if (now == kNone) {
      const bool has_data = (object.kind == Kind::kTable && object.link == kNone) ||
                            (is_column && comparison_.matching.to_b[object.parent] != kNone);
      result_.drops_data |= has_data;
      if (has_data || object.kind == Kind::kEnumValue) change_of_any_table_ = "dropped " + base_.describe(id);
      has_replaced_enum_ |= object.kind == Kind::kEnumValue;
      return;
    }
    if (is_column && !object.has("generated") && comparison_.differs(id, "type") &&
        (object.dependencies.empty() || !comparison_.has_same_dependencies(id)))
      retyped_.insert(now);
    if (is_column && (retyped_.contains(now) || comparison_.differs(id, "not null"))) note_change_of_table(now);
    if ((object.kind == Kind::kDefault || object.kind == Kind::kConstraint) && comparison_.differs(id, "definition"))
      note_change_of_table(now);
    if (schema::is_routine(object.kind) && comparison_.differs(id, "definition"))
      change_of_any_table_ = "changed " + source_.describe(now);
  }

  void note_new_object(ObjectId id) {
    const schema::Object& object = source_[id];
    // The position of a new sequence may have been computed from the old values of its column.
    if (object.kind == Kind::kSequence && object.link != kNone && in_base(object.link) != kNone)
      add(DataMove::Kind::kConverted, in_base(source_[object.link].parent), "gave a new sequence to", object.link);
    if (!schema::is_part(object.kind) || in_base(object.parent) == kNone) return;
    if (object.kind == Kind::kEnumValue) change_of_any_table_ = "added " + source_.describe(id);
    if (object.kind == Kind::kDefault || object.kind == Kind::kConstraint || object.kind == Kind::kTrigger ||
        (object.kind == Kind::kColumn && object.has("not null")))
      note_change_of_table(id);
  }

  void note_change_of_table(ObjectId part) {
    ObjectId table = part;
    while (schema::is_part(source_[table].kind)) table = source_[table].parent;
    changes_of_tables_.emplace(table, "changed " + source_.describe(part));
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
      if (in_base(id) == kNone || retyped_.contains(id) || (has_replaced_enum_ && !source_[id].dependencies.empty()))
        watched[i] = id;
    }
    HELIUM_ASSIGN(const std::set<ObjectId> changed, find_changed_columns(changes, std::move(watched)));
    for (const ObjectId column : changed) {
      if (in_base(column) == kNone) add(DataMove::Kind::kFilled, in_base(table), "filled", column);
      if (in_base(column) != kNone) result_.converted_columns.insert(column);
    }
    const auto own_change = changes_of_tables_.find(table);
    const std::string& change = own_change != changes_of_tables_.end() ? own_change->second : change_of_any_table_;
    const bool is_converted = std::ranges::any_of(changed, [&](ObjectId id) { return retyped_.contains(id); });
    if (!change.empty() && result_.moves.size() == earlier_moves && !is_converted &&
        (changes.updated + changes.deleted > 0 || result_.drops_data))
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
  const schema::Selection& selection_;
  const schema::Catalog &base_, &source_;
  const schema::CatalogIndex index_;
  DataMoves result_;
  std::set<ObjectId> retyped_;  // columns of the source
  bool has_replaced_enum_ = false;
  // These describe schema changes that a migration usually makes together with a change of rows.
  std::map<ObjectId, std::string> changes_of_tables_;  // by the table of the source
  std::string change_of_any_table_;
};

}  // namespace

std::string_view without_padding(std::string_view number) {
  if (!number.contains('.') || number.find_first_not_of("-.0123456789") != number.npos) return number;
  number = number.substr(0, number.find_last_not_of('0') + 1);
  return number.substr(0, number.size() - number.ends_with('.'));
}

Result<DataMoves> find_data_moves(const DiffReader& diff, const schema::SchemaMerge& merge) {
  return MoveFinder(diff, merge).run();
}

}  // namespace helium::diff::merge
