#include "proxy/postgrest/relationships.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

namespace helium::postgrest {
namespace {

constexpr size_t kChoicesMax = 20;  // The search ends when it has found this many relationships.

bool is_only_column(const KeyColumns& key, const std::string& name) {
  return key.columns.size() == 1 && key.columns[0] == name;
}

// Returns true if `name!hint` in a request means this relationship along one foreign key.
bool is_named(const Relationship& each, const std::string& name, const std::string& hint) {
  using enum Relationship::Kind;
  const Relation& child = *each.child.relation;
  if (!child.is_exposed) return false;
  // In a table that refers to itself, its name means the rows that refer to this one, and the column the other way.
  if (each.parent.relation == &child) {
    if (each.kind == kOneToMany) return name == child.name && (hint.empty() || is_only_column(each.child, hint));
    return each.kind == kManyToOne && hint.empty() && is_only_column(each.parent, name);
  }
  if (hint.empty())
    return name == child.name || (!child.is_view && (name == each.key_name || is_only_column(each.parent, name)));
  return name == child.name &&
         (hint == each.key_name || is_only_column(each.parent, hint) || is_only_column(each.child, hint));
}

[[noreturn]] void reject_ambiguity(const std::string& parent, const std::string& name,
                                   const std::vector<Relationship>& found) {
  constexpr const char* kCardinalities[] = {"one-to-many", "many-to-one", "one-to-one", "many-to-many"};
  std::map<std::string, std::string> choices;  // from a sortable description to the hint
  for (const Relationship& each : found) {
    const std::string& child = each.child.relation->name;
    const Relation* join_table = each.to_parent.relation;
    const std::string text =
        join_table != nullptr
            ? fmt::format("{} using {}({}) and {}({})", join_table->name, each.key_name,
                          join(each.to_parent.columns, ", "), each.child_key_name, join(each.to_child.columns, ", "))
            : fmt::format("{} using {}({}) and {}({})", each.key_name, parent, join(each.parent.columns, ", "), child,
                          join(each.child.columns, ", "));
    const int kind = static_cast<int>(each.kind);
    choices[fmt::format(R"({}{{"cardinality":"{}","embedding":{},"relationship":{}}})", kind, kCardinalities[kind],
                        json_string(parent + " with " + child), json_string(text))] =
        fmt::format("'{}!{}'", child, join_table != nullptr ? join_table->name : each.key_name);
  }
  Names details, hints;
  for (const auto& [description, hint] : choices) {
    details.push_back(description.substr(1));
    hints.push_back(hint);
  }
  throw RestError{
      .status = 300,
      .code = "PGRST201",
      .message =
          fmt::format("Could not embed because more than one relationship was found for '{}' and '{}'", parent, name),
      .details = "[" + join(details, ",") + "]",
      .hint = fmt::format(
          "Try changing '{}' to one of the following: {}. Find the desired relationship in the 'details' key.", name,
          join(hints, ", ")),
      .has_json_details = true};
}

std::string key_identity(const Key& key) {
  const std::set<std::string> columns(key.columns.begin(), key.columns.end());
  return key.table_id + quote_names(Names(columns.begin(), columns.end()));
}

}  // namespace

Relationships::Relationships(const Catalog& catalog) {
  std::map<std::string, std::string> sources;  // from a column of a view to the column that it copies
  for (const Relation& relation : catalog.relations) {
    relations_[relation.id] = &relation;
    for (const Relation::Origin& each : relation.origins)
      sources[relation.id + " " + each.column] = each.source_id + " " + each.source_column;
  }
  for (const Relation& view : catalog.relations) {
    for (const Relation::Origin& each : view.origins) {
      constexpr int kViewDepthMax = 32;  // Views can form a cycle.
      std::string column = view.id + " " + each.column;
      for (int depth = 0; depth < kViewDepthMax && sources.contains(column); ++depth) {
        spend(1);
        column = sources[column];
      }
      copies_[column][view.id].push_back(each.column);
    }
  }
  std::set<std::string> unique_keys;
  for (const Key& key : catalog.keys) {
    if (key.kind != "f") unique_keys.insert(key_identity(key));
    if (key.kind != "p") continue;
    const Relation* previous = nullptr;
    for (const KeyColumns& each : occurrences(key.table_id, key.columns)) {
      if (std::exchange(previous, each.relation) == each.relation) continue;
      for (const std::string& column : each.columns) primary_keys_[each.relation->id].push_back(column);
    }
  }
  for (const Key& key : catalog.keys) {
    if (key.kind != "f") continue;
    foreign_keys_.push_back({&key, unique_keys.contains(key_identity(key)), occurrences(key.table_id, key.columns),
                             occurrences(key.target_id, key.target_columns)});
  }
}

void Relationships::spend(size_t steps) {
  constexpr size_t kStepsMax = 2'000'000;
  steps_ += steps;
  if (steps_ > kStepsMax) reject(400, "PGRST200", "The request's tables have too many relationships");
}

std::vector<KeyColumns> Relationships::occurrences(const std::string& table_id, const Names& columns) {
  constexpr size_t kStepsPerName = 20;  // A name takes memory until the request ends.
  std::vector<KeyColumns> found;
  if (relations_.contains(table_id)) found.push_back({relations_[table_id], columns});
  for (const auto& view : copies_[table_id + " " + columns[0]]) {
    std::vector<KeyColumns> ways{{relations_[view.first]}};
    for (const std::string& column : columns) {
      spend(1);
      const std::map<std::string, Names>& views = copies_[table_id + " " + column];
      const auto names = views.find(view.first);
      std::vector<KeyColumns> longer;
      for (size_t i = 0; names != views.end() && i < ways.size() * names->second.size(); ++i) {
        spend(kStepsPerName * (ways[0].columns.size() + 1));
        longer.push_back(ways[i / names->second.size()]);
        longer.back().columns.push_back(names->second[i % names->second.size()]);
      }
      ways = std::move(longer);
    }
    for (KeyColumns& way : ways) found.push_back(std::move(way));
  }
  return found;
}

Names Relationships::primary_key(const std::string& table_id) {
  const std::set<std::string> columns(primary_keys_[table_id].begin(), primary_keys_[table_id].end());
  return {columns.begin(), columns.end()};
}

bool Relationships::is_in_primary_key(const KeyColumns& key) {
  const Names& primary = primary_keys_[key.relation->id];
  spend(primary.size() * key.columns.size());
  return std::ranges::all_of(key.columns, [&](const std::string& column) { return has_name(primary, column); });
}

void Relationships::find_direct(const ForeignKey& key, const std::string& parent_id, const Selection& child,
                                std::vector<Relationship>& found) {
  using enum Relationship::Kind;
  for (const bool is_in_parent : {true, false}) {
    for (const KeyColumns& near : is_in_parent ? key.sources : key.targets) {
      if (near.relation->id != parent_id) continue;
      for (const KeyColumns& far : is_in_parent ? key.targets : key.sources) {
        spend(far.columns.size());
        Relationship each{key.is_unique ? kOneToOne : is_in_parent ? kManyToOne : kOneToMany, near, far, key.key->name};
        if (found.size() < kChoicesMax && is_named(each, child.field.column, child.hint))
          found.push_back(std::move(each));
      }
    }
  }
}

// A join table has two foreign keys whose columns are in its primary key.
void Relationships::find_joined(const ForeignKey& first, const std::string& parent_id, const Selection& child,
                                std::vector<Relationship>& found) {
  const auto is_child = [&](const KeyColumns& each) {
    return each.relation->is_exposed && each.relation->name == child.field.column && each.relation->id != parent_id;
  };
  for (const KeyColumns& parent : first.targets) {
    if (first.is_unique || parent.relation->id != parent_id) continue;
    spend(first.sources.size());
    for (const KeyColumns& to_parent : first.sources) {
      const Relation& table = *to_parent.relation;
      if (!table.is_exposed || (!child.hint.empty() && child.hint != table.name) || !is_in_primary_key(to_parent))
        continue;
      for (const ForeignKey& second : foreign_keys_) {
        spend(second.sources.size() + 1);
        for (const KeyColumns& to_child : second.sources) {
          if (to_child.relation != &table || &second == &first || second.is_unique || !is_in_primary_key(to_child))
            continue;
          spend(second.targets.size());
          for (const KeyColumns& target : second.targets) {
            if (found.size() < kChoicesMax && is_child(target))
              found.push_back({Relationship::Kind::kManyToMany, parent, target, first.key->name, to_parent, to_child,
                               second.key->name});
          }
        }
      }
    }
  }
}

Relationship Relationships::find(const std::string& schema, const std::string& parent_id,
                                 const std::string& parent_name, const Selection& child) {
  const std::string& name = child.field.column;
  std::vector<Relationship> found;
  for (const ForeignKey& key : foreign_keys_) {
    spend(key.sources.size() + key.targets.size());
    find_direct(key, parent_id, child, found);
    if (found.size() < kChoicesMax) find_joined(key, parent_id, child, found);
  }
  if (found.size() == 1) return found[0];
  if (!found.empty()) reject_ambiguity(parent_name, name, found);
  reject(400, "PGRST200",
         fmt::format("Could not find a relationship between '{}' and '{}' in the schema cache", parent_name, name),
         fmt::format("Searched for a foreign key relationship between '{}' and '{}'{} in the schema '{}', but no "
                     "matches were found.",
                     parent_name, name, child.hint.empty() ? "" : " using the hint '" + child.hint + "'", schema));
}

}  // namespace helium::postgrest
