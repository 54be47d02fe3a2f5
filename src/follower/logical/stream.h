// The replication connections of the logical mode. Errors: those of SourceConnection and of parse_pgoutput().

#pragma once

#include <optional>
#include "common/base/threads/mutex.h"
#include "follower/logical/pgoutput.h"
#include "follower/logical/sessions.h"

namespace helium::follower::logical {

// Creates a slot, and returns its position. `reader` is then in a transaction that sees exactly the commits before that
// position. This waits for all running transactions of the source that have written.
enum class SlotLifetime { kTemporary, kPermanent };
Result<Lsn> begin_snapshot(const wire::SourceOptions& options, const std::string& slot, SlotLifetime lifetime,
                           Session& reader);

// Reads a slot. One thread uses it, but any thread may call send_status().
class Stream {
 public:
  // Starts with the first commit at or after `position`, which must be durable in Helium.
  Status open(const wire::SourceOptions& options, const std::string& slot, Lsn position);
  void close();

  // Returns the next message, or one of the kind kOther after about 20 ms.
  Result<Message> next();
  // All transactions that committed before this position have been returned.
  Lsn position() const { return position_; }
  bool is_in_transaction() const { return is_in_transaction_; }

  // Lets the source remove the WAL before `position`.
  void confirm(Lsn position);
  // Prevents the source's timeout, and requests its position. next() reports a failure.
  void send_status();

 private:
  Mutex mutex_;
  std::optional<SourceConnection> connection_ GUARDED_BY(mutex_);
  Lsn confirmed_lsn_ GUARDED_BY(mutex_);
  Lsn position_;
  bool is_in_transaction_ = false;
};

}  // namespace helium::follower::logical
