// RowCopy copies the rows of one database, and masks them on the way.
//
// The source evaluates expressions, and this process computes the keyed hashes. So the target never receives an
// original value of a masked column, and no server receives the key. The superuser's session on the source runs only
// COPY of whole tables and reads of sequences, which call no function of a tenant. Queries with an expression run in a
// session of an ordinary role, and the target's session is that of kLoaderRole.
//
// The rows of every table are shuffled after they are masked, because their order can reveal a masked value, such as a
// serial key. The source does not sort them, because planning a query there can run a tenant's index expressions.
//
// Memory: that of a RowShuffle, and one batch of 8 MB. An error never quotes a value. Not thread safe.

#pragma once

#include "compute/transfer/copy/copy_session.h"
#include "compute/transfer/copy/masking_plan.h"

namespace helium::transfer {

class RowCopy {
 public:
  // `admin` is the superuser's session in the source's database. The references must outlive the object.
  RowCopy(const ServerAddress& source, CopySession& admin, const SourceDatabase& database, const KeyedHash& hash)
      : source_(source), admin_(admin), database_(database), hash_(hash) {}

  // Fails if PostgreSQL rejects an expression, or if no ordinary role may evaluate it. Reads no rows.
  Status check_expressions();
  // Copies the rows and the sequences' positions, and returns the number of rows. `temp_dir` needs room for the masked
  // rows of the largest table.
  Result<uint64_t> copy_tables(CopySession& loader, const std::string& temp_dir, CopyProgress& progress);

 private:
  // Returns the SELECT that reads these columns of a part.
  std::string select_sql(const SourceTable& table, const SourceTable::Part& part,
                         const std::vector<const SourceColumn*>& columns) const;
  Result<CopySession*> choose_reader(const SourceTable& table, const SourceTable::Part& part, const RowMasker& masker);
  // Passes the masked rows to `consume`.
  Status read_part(const SourceTable& table, const SourceTable::Part& part, const RowMasker& masker,
                   const std::function<Status(std::string_view)>& consume);
  Result<uint64_t> copy_table(const SourceTable& table, CopySession& loader, const std::string& temp_dir,
                              CopyProgress& progress);
  Error explain_read_error(CopySession& reader, const SourceTable& table, const SourceTable::Part& part) const;
  Error explain_load_error(const SqlFailure& failure, const SourceTable& table) const;
  Status copy_sequences(CopySession& loader);

  const ServerAddress& source_;
  CopySession& admin_;
  const SourceDatabase& database_;
  const KeyedHash& hash_;
  std::optional<CopySession> reader_;  // The last ordinary role's session.
  std::string reader_role_;
};

// Refreshes the materialized views that are populated on the source, and collects the planner's statistics. `source` is
// a superuser's session. Appends the views that could not be refreshed to `warnings`.
Status refresh_and_analyze(CopySession& source, CopySession& loader, const std::string& database,
                           std::vector<std::string>& warnings);

}  // namespace helium::transfer
