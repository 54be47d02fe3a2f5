// Copies the values of sequences, which logical decoding leaves out. Errors: those of the sessions.

#pragma once

#include <string>
#include <vector>
#include "follower/logical/followed_schema.h"
#include "follower/logical/sessions.h"

namespace helium::follower::logical {

class Sequences {
 public:
  // Finds the sequences of the catalog that the role can read.
  Status find(Session& source, const Catalog& catalog);
  const std::vector<std::string>& unreadable() const { return unreadable_; }

  // Returns the statements that set the values that have changed since the last call. A sequence ignores snapshots, so
  // its value is at least as new as the rows that were read before.
  Result<std::string> read_changes(Session& source);

 private:
  std::vector<std::string> names_, statements_, unreadable_;
  std::vector<uint32_t> oids_;  // In the order of `names_`.
};

}  // namespace helium::follower::logical
