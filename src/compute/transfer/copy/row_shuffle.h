// RowShuffle puts any number of rows into a uniformly random order, which the kernel's random generator chooses.
//
// Rows that do not fit into memory are distributed at random over temporary files, and each file is then shuffled in
// the same way. The files have no names, and together they are as large as the rows.
// Memory: about twice `memory_bytes`, and two rows. Errors: those of writing and reading files. Not thread safe.
// Source: Rao, "Generation of Random Permutations of Given Number of Elements Using Random Sampling Numbers" (1961).

#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::transfer {

class RowShuffle {
 public:
  using Consumer = std::function<Status(std::string_view row)>;

  // The temporary files are created in the directory `dir`.
  explicit RowShuffle(std::string dir, size_t memory_bytes = 32 << 20)
      : dir_(std::move(dir)), memory_bytes_(memory_bytes) {}

  // `row` must end with its only line break.
  Status add(std::string_view row);
  // Passes each row to `consume`, and stops at its first error. Call it once, after the last add().
  Status finish(const Consumer& consume);

 private:
  struct File {
    Fd fd;
    uint64_t bytes = 0;
  };
  size_t random_below(size_t limit);
  std::vector<std::string_view> split_rows() const;
  Status write_to_files();
  Status add_rows_of(File file);

  const std::string dir_;
  const size_t memory_bytes_;
  std::string rows_;  // The rows that are in no file yet.
  size_t row_count_ = 0;
  std::vector<File> files_;
  Bytes unused_random_;
};

}  // namespace helium::transfer
