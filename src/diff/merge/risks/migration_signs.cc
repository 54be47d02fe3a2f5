#include "diff/merge/risks/migration_signs.h"

namespace helium::diff::merge {
namespace {

using schema::Kind;
using schema::kNone;
using schema::ObjectId;

struct SignFinder {
  const schema::Comparison& comparison;
  const SharedChanges& shared;
  const schema::Catalog &base = comparison.a, &side = comparison.b;
  MigrationSigns signs{};

  ObjectId in_base(ObjectId id) const { return comparison.matching.to_a[id]; }

  bool is_shared_change(ObjectId id) const {
    const schema::Object& column = side[id];
    if (column.detail("rewritten") != "perhaps on both sides") return false;
    uint64_t xmin = std::strtoull(column.detail("xmin").c_str(), nullptr, 10);
    if (const auto& before = shared.xmins_before_migration) {
      const auto found = before->find({side[column.parent].oid, column.number});
      if (found == before->end()) return true;
      xmin = found->second;
    }
    const auto base_merge = side.merges.find(shared.base_request_id);
    return base_merge != side.merges.end() && static_cast<int32_t>(xmin - base_merge->second) <= 0;
  }

  void note_change_of_old_object(ObjectId id) {
    const schema::Object& object = base[id];
    const ObjectId now = comparison.matching.to_b[id];
    const bool is_column = object.kind == Kind::kColumn && base[object.parent].kind == Kind::kTable;
    if (now == kNone) {
      const bool has_data = (object.kind == Kind::kTable && object.link == kNone) ||
                            (is_column && comparison.matching.to_b[object.parent] != kNone);
      if (has_data) signs.drop = "dropped " + base.describe(id);
      if (has_data || object.kind == Kind::kEnumValue) signs.of_any_table = "dropped " + base.describe(id);
      signs.has_replaced_enum |= object.kind == Kind::kEnumValue;
      return;
    }
    if (is_column && !object.has("generated") && comparison.differs(id, "type") &&
        (object.dependencies.empty() || !comparison.has_same_dependencies(id)))
      signs.retyped_columns.insert(now);
    if (is_column && !object.has("generated") && side[now].has_detail("rewritten") && !is_shared_change(now))
      signs.rewritten_columns[now] = side[now].detail("rewritten") == "yes";
    if (is_column && (signs.retyped_columns.contains(now) || comparison.differs(id, "not null")))
      note_change_of_table(now);
    if ((object.kind == Kind::kDefault || object.kind == Kind::kConstraint) && comparison.differs(id, "definition"))
      note_change_of_table(now);
    if (schema::is_routine(object.kind) && comparison.differs(id, "definition"))
      signs.of_any_table = "changed " + side.describe(now);
  }

  void note_new_object(ObjectId id) {
    const schema::Object& object = side[id];
    // The position of a new sequence may have been computed from the old values of its column.
    if (object.kind == Kind::kSequence && object.link != kNone && in_base(object.link) != kNone)
      signs.columns_with_new_sequence.insert(object.link);
    if (!schema::is_part(object.kind) || in_base(object.parent) == kNone) return;
    if (object.kind == Kind::kEnumValue) signs.of_any_table = "added " + side.describe(id);
    if (object.kind == Kind::kDefault || object.kind == Kind::kConstraint || object.kind == Kind::kTrigger ||
        (object.kind == Kind::kColumn && object.has("not null")))
      note_change_of_table(id);
  }

  void note_change_of_table(ObjectId part) {
    signs.of_tables.emplace(side.whole_of(part), "changed " + side.describe(part));
  }
};

}  // namespace

MigrationSigns find_migration_signs(const schema::Comparison& comparison, const SharedChanges& shared,
                                    const schema::Selection* selection) {
  SignFinder finder{comparison, shared};
  for (ObjectId id = 0; id < comparison.a.size(); ++id)
    if (selection == nullptr || selection->a[id]) finder.note_change_of_old_object(id);
  for (ObjectId id = 0; id < comparison.b.size(); ++id)
    if ((selection == nullptr || selection->b[id]) && finder.in_base(id) == kNone) finder.note_new_object(id);
  return std::move(finder.signs);
}

std::string describe_table_created_again(const schema::Catalog& side, ObjectId table) {
  return "created " + side.describe(table) + " again";
}

std::string describe_conversion(const schema::Catalog& side, ObjectId column) {
  return schema::is_created_again(side, column) ? describe_table_created_again(side, side[column].parent)
                                                : "converted " + side.describe(column);
}

std::string find_shared_change(const schema::SchemaMerge& merge) {
  const schema::Comparison& source = merge.source();
  for (schema::ObjectId id = 0; id < source.b.size(); ++id) {
    const schema::ObjectId merged = merge.merged_object(id);
    if (source.matching.to_a[id] == schema::kNone && merged != schema::kNone &&
        merge.merged().matching.to_a[merged] != schema::kNone)
      return "created " + source.b.describe(id);
  }
  for (schema::ObjectId id = 0; id < source.a.size(); ++id) {
    const bool is_in_source = source.matching.to_b[id] != schema::kNone;
    if (is_in_source != (merge.target().matching.to_b[id] != schema::kNone)) continue;
    if (!is_in_source) return "dropped " + source.a.describe(id);
    if (!source.changed_properties(id).empty() &&
        source.changed_properties(id) == merge.target().changed_properties(id))
      return "changed " + source.a.describe(id);
  }
  return "";
}

}  // namespace helium::diff::merge
