#include "diff/schema/matching.h"

#include <algorithm>
#include <cstdlib>
#include <map>
#include <ranges>
#include <set>
#include <tuple>

#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

constexpr const char* kCreatedAgain = "created again";

uint32_t writer_of(const Object& column) {
  return static_cast<uint32_t>(std::strtoul(column.detail("xmin").c_str(), nullptr, 10));
}

// It is positive if the transaction began before the fork.
int32_t age_at(const Fork& fork, uint32_t xid) {
  return static_cast<int32_t>(static_cast<uint32_t>(fork.next_xid) - xid);
}

bool is_unchanged_since(const Fork& fork, const Object& column) {
  return fork.is_linear || (age_at(fork, writer_of(column)) > 0 && !fork.open_xids.contains(writer_of(column)));
}

// Parents are matched before their parts.
int level_of(Kind kind) { return kind == Kind::kSchema ? 0 : !is_part(kind) ? 1 : kind == Kind::kDefault ? 3 : 2; }

class Matcher {
 public:
  Matcher(const Catalog& a, const Catalog& b, const std::optional<Fork>& fork,
          const std::optional<Identities>& identities)
      : a_(a), b_(b), fork_(fork), identities_(identities), result_(a.size(), b.size()) {}

  Matching run() && {
    for (int level = 0; level <= 3; ++level) {
      if (fork_) match_by_oid(level);
      if (identities_ && !(fork_ && fork_->is_linear)) match_by_identity(level);
      if (fork_ && level == 2) match_columns_by_number();
      match_by_key(level, [&](const Object& object, ObjectId link) {
        if (object.kind == Kind::kPublicationMember) return std::to_string(link);
        return name_key(object) + (object.has("partition key") ? "/partitioned" : "");
      });
    }
    // The index of a partition has a generated name. It is the same index if it belongs to the same index of the
    // parent.
    for (size_t count = SIZE_MAX; count != 0;)
      count = match_by_key(2, [](const Object& object, ObjectId link) {
        return is_inherited(object) && link != kNone ? std::to_string(link) : "";
      });
    return std::move(result_);
  }

 private:
  ObjectId in_b(ObjectId id) const { return id == kNone ? kNone : result_.to_b[id]; }

  void match_by_oid(int level) {
    std::map<std::pair<Kind, uint32_t>, ObjectId> candidates;
    for (ObjectId id = 0; id < b_.size(); ++id)
      if (level_of(b_[id].kind) == level) candidates[{b_[id].kind, b_[id].oid}] = id;
    for (ObjectId id = 0; id < a_.size(); ++id) {
      const Object& object = a_[id];
      if (object.kind == Kind::kColumn || object.oid == 0) continue;
      if (!fork_->is_linear && object.oid >= fork_->next_oid) continue;
      const auto found = candidates.find({object.kind, object.oid});
      if (found == candidates.end() || (is_part(object.kind) && in_b(object.parent) != b_[found->second].parent))
        continue;
      result_.add(id, found->second, true);
      candidates.erase(found);
    }
  }

  void match_by_identity(int level) {
    std::map<std::pair<Kind, std::string>, ObjectId> candidates;
    for (ObjectId id = 0; id < b_.size(); ++id)
      if (level_of(b_[id].kind) == level && result_.to_a[id] == kNone)
        candidates[{b_[id].kind, address_of(b_[id])}] = id;
    for (ObjectId id = 0; id < a_.size(); ++id) {
      const Object& object = a_[id];
      if (level_of(object.kind) != level || result_.to_b[id] != kNone) continue;
      const std::string address = address_of(object), identity = identities_->find(address);
      const ObjectId parent = in_b(object.parent);
      const auto found = candidates.find({object.kind, identity});
      if (found != candidates.end() && (!is_part(object.kind) || parent == b_[found->second].parent)) {
        result_.add(id, found->second, !identities_->listed.contains(address));
        candidates.erase(found);
      } else if (object.kind == Kind::kColumn && identity != Identities::kNew && parent != kNone &&
                 identities_->find(address_of(a_[object.parent])) == address_of(b_[parent])) {
        excluded_a_.insert(id);  // B has dropped the column, so one with its name is another column.
      }
    }
  }

  // The fork does not tell how many columns a table had. A column existed at the fork if either side still has a row of
  // pg_attribute for it from before the fork, or for a column with a higher number.
  void match_columns_by_number() {
    std::vector<int32_t> last_at_fork(b_.size());  // by the table in B
    const auto note = [&](const Object& column, ObjectId table) {
      if (is_unchanged_since(*fork_, column)) last_at_fork[table] = std::max(last_at_fork[table], column.number);
    };
    const auto has_old_table = [&](ObjectId a_table) { return a_table != kNone && result_.is_by_oid[a_table]; };
    std::map<std::pair<ObjectId, int32_t>, ObjectId> candidates;
    for (ObjectId id = 0; id < b_.size(); ++id) {
      if (b_[id].kind != Kind::kColumn || !has_old_table(result_.to_a[b_[id].parent])) continue;
      note(b_[id], b_[id].parent);
      if (result_.to_a[id] == kNone) candidates[{b_[id].parent, b_[id].number}] = id;
    }
    std::vector<ObjectId> columns;
    for (ObjectId id = 0; id < a_.size(); ++id) {
      if (a_[id].kind != Kind::kColumn || a_[id].oid == 0 || !has_old_table(a_[id].parent)) continue;
      note(a_[id], in_b(a_[id].parent));
      if (result_.to_b[id] == kNone && !excluded_a_.contains(id)) columns.push_back(id);
    }
    // A column of the fork that one side has dropped is not the same as a new column with its name.
    for (const ObjectId id : columns) {
      const ObjectId table = in_b(a_[id].parent);
      if (a_[id].number > last_at_fork[table]) continue;
      if (const auto found = candidates.find({table, a_[id].number}); found != candidates.end()) {
        result_.add(id, found->second, true);
        candidates.erase(found);
      } else {
        excluded_a_.insert(id);
      }
    }
    if (fork_->is_linear) return;
    for (const auto& [key, id] : candidates)
      if (key.second <= last_at_fork[key.first]) excluded_b_.insert(id);
  }

  // Matches the remaining objects that have the same parent and the same key, and returns their number. `key_of` gets
  // the link as an object of B, and returns an empty string for an object that has no key.
  size_t match_by_key(int level, const auto& key_of) {
    std::map<std::tuple<ObjectId, Kind, std::string>, ObjectId> candidates;
    for (ObjectId id = 0; id < b_.size(); ++id)
      if (level_of(b_[id].kind) == level && result_.to_a[id] == kNone && !excluded_b_.contains(id))
        candidates.emplace(std::tuple(b_[id].parent, b_[id].kind, key_of(b_[id], b_[id].link)), id);
    size_t count = 0;
    for (ObjectId id = 0; id < a_.size(); ++id) {
      const Object& object = a_[id];
      if (level_of(object.kind) != level || result_.to_b[id] != kNone || excluded_a_.contains(id)) continue;
      if (object.parent != kNone && in_b(object.parent) == kNone) continue;
      const std::string key = key_of(object, in_b(object.link));
      const auto found = candidates.find({in_b(object.parent), object.kind, key});
      if (key.empty() || found == candidates.end()) continue;
      result_.add(id, found->second, false);
      candidates.erase(found);
      ++count;
    }
    return count;
  }

  const Catalog &a_, &b_;
  const std::optional<Fork>& fork_;
  const std::optional<Identities>& identities_;
  Matching result_;
  std::set<ObjectId> excluded_a_, excluded_b_;  // These are not matched by name.
};

std::set<std::string> addresses_of_dropped_columns(const Catalog& catalog) {
  std::set<std::string> addresses;
  for (const Object& object : catalog.objects)
    for (const auto address : std::views::split(object.detail("dropped columns"), ' '))
      addresses.emplace(std::from_range, address);
  return addresses;
}

bool is_same_reference(const Matching& matching, ObjectId a, ObjectId b) {
  return a == kNone || b == kNone ? a == b : matching.to_b[a] == b;
}

std::optional<Identities> usable_identities(const Catalog& a, const Catalog& b,
                                            const std::optional<Identities>& identities) {
  return identities && is_same_database(a, b, *identities) ? identities : std::nullopt;
}

void mark_converted_columns(Comparison& comparison, const Fork& fork) {
  auto& [a, b, matching] = comparison;
  std::set<ObjectId> tables, with_other_default;  // Setting a default or an identity also writes the column's row.
  for (const Catalog* catalog : {&a, &b}) {
    for (ObjectId id = 0; id < catalog->size(); ++id) {
      const Object& each = (*catalog)[id];
      const ObjectId column = each.kind == Kind::kDefault    ? each.parent
                              : each.kind == Kind::kSequence ? each.link
                                                             : kNone;
      const ObjectId old = catalog == &a ? id : matching.to_a[id];
      if (column != kNone &&
          (old == kNone || matching.to_b[old] == kNone || !comparison.changed_properties(old).empty()))
        with_other_default.insert(catalog == &a ? matching.to_b[column] : column);
    }
  }
  for (ObjectId id = 0; id < b.size(); ++id) {
    const ObjectId old = matching.to_a[id];
    const std::string& file = b[id].detail("file");  // A new table's file has the number of its OID.
    if (b[id].kind == Kind::kTable && old != kNone && a[old].detail("file") != file &&
        (fork.is_linear || file != std::to_string(b[id].oid))) {
      // The statement has named the root of the table's tree at that time.
      tables.insert({b.root_of(id), matching.to_b[a.root_of(old)]});
      if (comparison.differs(old, "link") || comparison.differs(old, "partition bound")) tables.insert(id);
    }
  }
  for (ObjectId id = 0; id < b.size(); ++id) {
    const ObjectId old = matching.to_a[id];
    if (b[id].kind != Kind::kColumn || old == kNone || !tables.contains(b[id].parent) ||
        comparison.differs(old, "type"))
      continue;
    if (!is_unchanged_since(fork, a[old])) {  // Both sides use the same transaction ids after their fork.
      b.objects[id].details["rewritten"] = "perhaps on both sides";
      continue;
    }
    if (a[old].detail("xmin") == b[id].detail("xmin")) continue;
    // VACUUM FULL also makes a new file, and it removes the value that ADD COLUMN has stored for the old rows.
    const bool has_other_cause = with_other_default.contains(id) || comparison.is_renamed(old) ||
                                 a[old].has_detail("missing") != b[id].has_detail("missing") ||
                                 !comparison.changed_properties(old).empty();
    b.objects[id].details["rewritten"] = has_other_cause ? "perhaps" : "yes";
  }
}

// The columns of a partition follow those of its root, so a new partition counts only together with that root.
void mark_tables_created_again(Comparison& comparison, const std::optional<Identities>& identities) {
  auto& [a, b, matching] = comparison;
  const auto shares_only_its_name = [&](ObjectId table) {
    const ObjectId old = matching.to_a[table];
    if (old == kNone || matching.is_by_oid[old]) return false;
    const std::string identity = identities ? identities->find(address_of(a[old])) : Identities::kAbsent;
    return identity != address_of(b[table]) && identity != Identities::kNew;
  };
  for (ObjectId id = 0; id < b.size(); ++id) {
    if (b[id].kind == Kind::kTable && shares_only_its_name(id) &&
        (a[matching.to_a[id]].link == kNone || shares_only_its_name(b.root_of(id))))
      b.objects[id].details[kCreatedAgain] = "yes";
  }
  for (ObjectId id = 0; id < b.size(); ++id)
    if (b[id].kind == Kind::kColumn && matching.to_a[id] != kNone && is_created_again(b, id))
      b.objects[id].details["rewritten"] = "yes";
}

}  // namespace

void Matching::add(ObjectId a, ObjectId b, bool by_oid) {
  to_b[a] = b;
  to_a[b] = a;
  is_by_oid[a] = by_oid;
}

std::string name_key(const Object& object) {
  const std::string& qualifier = object.kind == Kind::kOther ? object.detail("type") : object.detail("signature");
  return object.name + '\0' + qualifier;
}

std::string address_of(const Object& object) {
  return std::to_string(object.oid) + (object.kind == Kind::kColumn ? ":" + std::to_string(object.number) : "");
}

std::vector<uint64_t> unconfirmed_writers(const Catalog& own, const Catalog& other, const Fork& fork) {
  if (fork.is_linear) return {};
  std::set<uint32_t> tables, seen{0, 1, 2};  // These three are no transactions (PostgreSQL 18, access/transam.h).
  for (const Object& each : other.objects) {
    if (each.kind != Kind::kColumn) continue;
    if (each.oid < fork.next_oid) tables.insert(each.oid);
    seen.insert(writer_of(each));
  }
  std::vector<uint64_t> writers;
  for (const Object& each : own.objects) {
    if (each.kind != Kind::kColumn || !tables.contains(each.oid) || !seen.insert(writer_of(each)).second) continue;
    if (const int32_t age = age_at(fork, writer_of(each)); age > 0 && static_cast<uint64_t>(age) < fork.next_xid)
      writers.push_back(fork.next_xid - age);
  }
  return writers;
}

bool is_same_database(const Catalog& a, const Catalog& b, const Identities& identities) {
  return a.database == 0 || identities.find(std::to_string(a.database)) == std::to_string(b.database);
}

Matching match(const Catalog& a, const Catalog& b, const std::optional<Fork>& fork,
               const std::optional<Identities>& identities) {
  return Matcher(a, b, fork, usable_identities(a, b, identities)).run();
}

Identities list_identities(const Catalog& a, const Catalog& b, const std::vector<ObjectId>& to_b,
                           uint32_t shared_below) {
  Identities identities{.shared_below = shared_below};
  for (const bool sets_columns : {false, true}) {
    for (ObjectId id = 0; id < a.size(); ++id) {
      if (sets_columns == (a[id].kind == Kind::kColumn))
        identities.set(address_of(a[id]), to_b[id] == kNone ? Identities::kAbsent : address_of(b[to_b[id]]));
    }
  }
  // The identities of an earlier merge can lead to a relation or a column that A has dropped since. B may use the
  // numbers of such columns for others.
  std::set<uint32_t> oids_in_a;
  for (const Object& object : a.objects) oids_in_a.insert(object.oid);
  for (const Object& object : b.objects)
    if (!oids_in_a.contains(object.oid)) identities.set(std::to_string(object.oid), Identities::kAbsent);
  const std::set<std::string> dropped_in_b = addresses_of_dropped_columns(b);
  for (const std::string& address : addresses_of_dropped_columns(a))
    if (!dropped_in_b.contains(address)) identities.set(address, Identities::kAbsent);
  if (a.database != 0) identities.set(std::to_string(a.database), std::to_string(b.database));
  return identities;
}

Identities list_identities_before_migration(const Catalog& after, const Catalog& before) {
  Comparison migration{after, before, match(after, before, Fork{.is_linear = true})};
  std::vector<ObjectId>& to_before = migration.matching.to_b;
  for (ObjectId id = 0; id < after.size(); ++id)
    if (!migration.matching.is_by_oid[id]) to_before[id] = kNone;
  Identities identities = list_identities(after, before, to_before, migration.shared_below());
  for (ObjectId id = 0; id < after.size(); ++id)
    if ((after[id].kind == Kind::kTable || after[id].kind == Kind::kColumn) && to_before[id] == kNone)
      identities.set(address_of(after[id]), Identities::kNew);
  return identities;
}

uint32_t Comparison::shared_below() const {
  uint32_t below = 0;
  for (ObjectId id = 0; id < a.size(); ++id)
    if (matching.is_by_oid[id]) below = std::max(below, a[id].oid + 1);
  return below;
}

bool Comparison::has_same_dependencies(ObjectId id) const {
  std::vector<ObjectId> needed;
  for (const ObjectId dependency : a[id].dependencies) needed.push_back(matching.to_b[dependency]);
  std::ranges::sort(needed);
  return needed == b[matching.to_b[id]].dependencies;
}

bool Comparison::differs(ObjectId id, std::string_view property) const {
  const Object &before = a[id], &after = b[matching.to_b[id]];
  if (property == "link") return !is_same_reference(matching, before.link, after.link);
  if (before.has(property) != after.has(property)) return true;
  if (before.get(property) == after.get(property)) return false;
  const auto old_hash = before.fingerprints.find(property), new_hash = after.fingerprints.find(property);
  if (old_hash == before.fingerprints.end() || new_hash == after.fingerprints.end()) return true;
  // Equal hashes have equal OIDs in them. Those mean the same objects if the dependencies correspond.
  if (!old_hash->second.empty() && old_hash->second == new_hash->second && matching.is_by_oid[id] &&
      has_same_dependencies(id))
    return false;
  return is_routine(before.kind) || !is_same_sql(before.get(property), after.get(property));
}

std::vector<std::string> Comparison::changed_properties(ObjectId id) const {
  const Object &before = a[id], &after = b[matching.to_b[id]];
  std::set<std::string> changed;
  for (const Object* object : {&before, &after})
    for (const auto& [property, value] : object->properties)
      if (differs(id, property)) changed.insert(property);
  if (differs(id, "link")) changed.insert("link");
  // Equal text can name different objects, for example after two tables have swapped their names.
  const auto has_names = [&](const std::string& property) {
    return before.fingerprints.contains(property) || after.fingerprints.contains(property);
  };
  if (std::ranges::none_of(changed, has_names) && !has_same_dependencies(id)) {
    if (before.has("definition")) changed.insert("definition");
    if (before.kind == Kind::kColumn) changed.insert(before.has("generated") ? "generated" : "type");
    if (before.kind == Kind::kDomain) changed.insert("type");
  }
  return {changed.begin(), changed.end()};
}

bool Comparison::is_renamed(ObjectId id) const {
  const Object &before = a[id], &after = b[matching.to_b[id]];
  // The name of an operator, an aggregate or a cast includes the names of types.
  if (before.has_detail("own name") || before.detail("type") == "cast")
    return before.detail("own name") != after.detail("own name");
  return before.name != after.name;
}

bool Comparison::is_moved(ObjectId id) const {
  return !is_same_reference(matching, a[id].parent, b[matching.to_b[id]].parent);
}

void mark_rewritten_columns(Comparison& comparison, const std::optional<Fork>& fork,
                            const std::optional<Identities>& identities) {
  if (fork) mark_converted_columns(comparison, *fork);
  mark_tables_created_again(comparison, usable_identities(comparison.a, comparison.b, identities));
}

bool is_created_again(const Catalog& b, ObjectId id) {
  return b[b[id].kind == Kind::kColumn ? b[id].parent : id].has_detail(kCreatedAgain);
}

bool has_left_its_tree(const Comparison& comparison, ObjectId id) {
  const auto& [a, b, matching] = comparison;
  if (a[id].kind != Kind::kTable || a[id].link == kNone) return false;
  const ObjectId table = matching.to_b[id], root = matching.to_b[a.root_of(id)];
  return root != kNone && (table == kNone || b.root_of(table) != b.root_of(root));
}

bool is_copy_of_other_database(const Comparison& comparison, const Identities& identities) {
  if (is_same_database(comparison.a, comparison.b, identities)) return false;
  for (ObjectId id = 0; id < comparison.a.size(); ++id)
    if (comparison.a[id].kind == Kind::kTable && comparison.matching.is_by_oid[id]) return true;
  return false;
}

std::set<ObjectId> find_placed_tables(const Comparison& comparison) {
  std::set<ObjectId> tables;
  for (ObjectId id = 0; id < comparison.b.size(); ++id) {
    const Object& table = comparison.b[id];
    const ObjectId old = comparison.matching.to_a[id];
    if (table.kind != Kind::kTable) continue;
    if (old == kNone ? table.link != kNone || table.has("inherits")
                     : comparison.differs(old, "link") || comparison.differs(old, "partition bound") ||
                           comparison.differs(old, "inherits"))
      tables.insert(id);
  }
  return tables;
}

bool is_reordered(const Comparison& comparison, const CatalogIndex& a_index, ObjectId id) {
  int32_t last = 0;
  for (const ObjectId part : a_index.parts[id]) {
    const ObjectId other = comparison.matching.to_b[part];
    if (other == kNone || comparison.a[part].number == 0) continue;
    if (comparison.b[other].number < last) return true;
    last = comparison.b[other].number;
  }
  return false;
}

}  // namespace helium::diff::schema
