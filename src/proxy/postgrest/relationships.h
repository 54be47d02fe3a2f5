// Finds the relationship by which a request embeds one table in another. A view has the keys of the tables whose
// columns it shows. The class is pure, and throws its errors.
// Source: PostgREST's documentation, version 14, "Resource Embedding".

#pragma once

#include "proxy/postgrest/catalog.h"

namespace helium::postgrest {

// The columns of a key, as a table or view names them.
struct KeyColumns {
  const Relation* relation = nullptr;
  Names columns{};
};

struct Relationship {
  enum class Kind { kOneToMany, kManyToOne, kOneToOne, kManyToMany };
  Kind kind = Kind::kOneToMany;
  KeyColumns parent, child;
  std::string key_name;
  // For kManyToMany: the columns of the join table that refer to the parent and to the child.
  KeyColumns to_parent{}, to_child{};
  std::string child_key_name{};

  bool is_to_one() const { return kind == Kind::kManyToOne || kind == Kind::kOneToOne; }
};

class Relationships {
 public:
  // The catalog must outlive the object and its results.
  explicit Relationships(const Catalog& catalog);

  // Returns the sorted columns of the primary key. It is empty if there is none.
  Names primary_key(const std::string& table_id);
  // Errors: PGRST200 if no relationship matches, and PGRST201 if several do.
  Relationship find(const std::string& schema, const std::string& parent_id, const std::string& parent_name,
                    const Selection& child);

 private:
  struct ForeignKey {
    const Key* key;
    bool is_unique;
    std::vector<KeyColumns> sources, targets;
  };

  void spend(size_t steps);
  // Returns each way in which the table itself or a view shows all these columns of the table.
  std::vector<KeyColumns> occurrences(const std::string& table_id, const Names& columns);
  void find_direct(const ForeignKey& key, const std::string& parent_id, const Selection& child,
                   std::vector<Relationship>& found);
  void find_joined(const ForeignKey& first, const std::string& parent_id, const Selection& child,
                   std::vector<Relationship>& found);
  bool is_in_primary_key(const KeyColumns& key);

  std::map<std::string, const Relation*> relations_;  // by id
  // For "TABLE_ID COLUMN": the views that show this column, by their ids, and their names for it.
  std::map<std::string, std::map<std::string, Names>> copies_;
  std::map<std::string, Names> primary_keys_;  // by id
  std::vector<ForeignKey> foreign_keys_;
  size_t steps_ = 0;
};

}  // namespace helium::postgrest
