// Goal: no history file, WAL record or batch makes its reader crash, and rewritten WAL stays valid.
// Method: use the input as each of them. A record gets a valid header and CRC.

#include "common/base/check.h"
#include "common/pg/wal/wal_build.h"
#include "follower/physical/backup_wal.h"
#include "follower/physical/history.h"
#include "follower/physical/wal_rewriter.h"

using namespace helium;
using namespace helium::follower;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView input = std::as_bytes(std::span(data, size));
  if (const auto history = parse_history(std::string(as_text(input)), 9))
    (void)compare_histories(*history, Lsn(64), {{1, Lsn()}, {9, Lsn(8)}});
  for (ByteReader batch(input); batch.remaining() > 0 && !batch.failed();) (void)wire::read_import_entry(batch);
  if (size < 4) return 0;
  const Lsn start(0x2000000 - 8 * data[2]);
  Lsn end;
  const Bytes wal =
      pg::lay_out_record(start, pg::build_record(data[0], data[1], 0, Lsn(8), input.subspan(3)), 1, 15, &end);
  WalRewriter rewriter(start, 15, 2);
  BackupWal backup(start, 15);
  if (!rewriter.feed(wal, [&](const pg::WalRecordView& record) { return backup.add(record); })) return 0;
  CHECK(WalRewriter(start, 15, 2)
            .feed(rewriter.take_records(), [](const pg::WalRecordView&) { return Status(); })
            .has_value());
  return 0;
}
