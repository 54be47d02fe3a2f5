// Deliberate bugs, each of which omits one rule of docs/internals/diff.md. Tests use them to show that they would
// notice the omission. A job can select one only if Failpoint::kPlantedBugs is set.

#pragma once

namespace helium::diff::rows {

enum class RowsBug {
  kNone,
  kIgnoresXmin,             // Two tuples at the same TID count as the same row.
  kTrustsNewXids,           // The same TID and xmin count as the same row, even if the xid was assigned after the fork.
  kIgnoresRewrites,         // A table with different files is compared by its changed blocks.
  kIgnoresAccessMethod,     // A table that is not a heap is compared by its changed blocks.
  kIgnoresColumnTypes,      // A changed column type does not make the whole table count.
  kIgnoresEnumLabels,       // A renamed enum label does not make the whole table count.
  kIgnoresMissingValues,    // A different attmissingval does not make the whole table count.
  kIgnoresDroppedColumns,   // A column that only A has dropped does not make the whole table count.
  kFillsWithNull,           // The rows of A count as having NULL in an added column, whatever its attmissingval is.
  kIgnoresMovedPartitions,  // A partition that only one state has is not read.
  kReportsEqualRows,        // Rows that are equal in both states do not cancel each other.
  kHidesUnloggedTables,     // An unlogged table is not listed as not compared.
};

}  // namespace helium::diff::rows
