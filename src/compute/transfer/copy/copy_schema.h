// SchemaCopy copies the schema of one database with the stock pg_dump and pg_restore.
//
// The superuser creates only the schemas, the extensions and Helium's own functions, while the database holds no code
// of a tenant. pg_restore logs in as kLoaderRole (copy_roles.h), and sends the dump to the server without psql. So a
// hostile dump can run neither a psql command nor a statement that needs a superuser. Not thread safe.

#pragma once

#include "compute/transfer/copy/target_server.h"

namespace helium::transfer {

class SchemaCopy {
 public:
  // `source_dir` is the directory of the source's socket. The references must outlive the object.
  SchemaCopy(const ServerAddress& source, const Fd& source_dir, const TargetServer& target, std::string database,
             std::vector<std::string>& warnings)
      : source_(source),
        source_dir_(source_dir),
        target_(target),
        database_(std::move(database)),
        warnings_(warnings) {}

  // Creates everything that must exist before rows are loaded. The sessions are those of superusers in the database.
  Status create_tables(CopySession& source, CopySession& target);
  // Creates the indexes, constraints, triggers and policies.
  Status create_indexes() { return restore("post-data"); }

 private:
  Status create_extensions(CopySession& source, CopySession& target);
  Status dump();
  Status restore(const std::string& section);

  const ServerAddress& source_;
  const Fd& source_dir_;
  const TargetServer& target_;
  const std::string database_;
  std::vector<std::string>& warnings_;
  std::vector<std::string> excluded_schemas_{"helium"};  // As patterns for pg_dump.
};

}  // namespace helium::transfer
