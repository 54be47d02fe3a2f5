// Goal: at each LSN, the bootstrap returns exactly the files that the compute wrote to WAL. Messages from other sources
// are ignored and reported. A branch starts without its parent's files.
// Method: ingest handmade logical messages and inspect the bootstrap's files.

#include <map>

#include "pageserver/read/bootstrap.h"
#include "pageserver/testing/test_timeline.h"
#include "common/pg/files/auxiliary_file.h"

namespace helium::pageserver {
namespace {

using Files = std::map<std::string, std::string>;

constexpr const char* kSlot = "pg_replslot/s/state";
constexpr const char* kSnapshot = "pg_logical/snapshots/0-16B5A50.snap";
constexpr const char* kStatistics = "pg_stat/pgstat.stat";

class IngestAuxiliary : public TestTimeline {
 protected:
  static Files files(const Timeline& timeline, Lsn lsn) {
    const auto reply = build_bootstrap_files(timeline, lsn, {}, SIZE_MAX);
    if (!reply) {
      ADD_FAILURE() << reply.error().message;
      return {};
    }
    Files found;
    for (const wire::BootstrapPiece& file : reply->pieces)
      if (pg::auxiliary_kind(file.path) != pg::AuxiliaryKind::kNone) found[file.path] = as_text(file.content);
    return found;
  }
  Files files(Lsn lsn) const { return files(*timeline_, lsn); }

  pg::AuxiliaryKey key() const {
    return pg::auxiliary_key(test_control_file().mock_authentication_nonce(),
                             std::as_bytes(std::span(timeline_->store()->timeline_id().bytes)));
  }
  RecordBuilder message(std::string_view path, std::string_view content) const {
    return RecordBuilder(pg::Rmgr::kLogicalMsg, 0)
        .main(pg::encode_auxiliary_message({path, false, as_bytes(content)}, key()));
  }
  // Fetches the files like a compute, with a limit of three bytes per response. Returns the size
  // of each file that has all its pieces.
  static std::map<std::string, uint64_t> complete_files(const Timeline& timeline, Lsn lsn) {
    std::map<std::string, uint64_t> bytes, sizes;
    Bytes cursor;
    do {
      const auto some = build_bootstrap_files(timeline, lsn, cursor, 3);
      if (!some) {
        ADD_FAILURE() << some.error().message;
        return {};
      }
      EXPECT_LE(some->pieces.size(), 1u) << "a reply must end with the piece that reaches its size limit";
      for (const wire::BootstrapPiece& piece : some->pieces) {
        bytes[piece.path] += piece.content.size();
        if (!sizes.try_emplace(piece.path, piece.file_size).second && sizes[piece.path] != piece.file_size)
          sizes[piece.path] = UINT64_MAX;
      }
      cursor = some->next;
    } while (!cursor.empty());
    std::erase_if(bytes, [&](const auto& file) { return file.second != sizes[file.first]; });
    return bytes;
  }
  RecordBuilder piece(std::string_view path, uint64_t index, uint64_t file_size) const {
    const uint64_t offset = index * pg::kAuxiliaryPieceMax;
    const Bytes content(std::min(pg::kAuxiliaryPieceMax, file_size - offset), std::byte{7});
    return RecordBuilder(pg::Rmgr::kLogicalMsg, 0)
        .main(pg::encode_auxiliary_message({path, false, content, offset, file_size}, key()));
  }
  RecordBuilder removal(std::string_view path) const {
    return RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(pg::encode_auxiliary_message({path, true, {}}, key()));
  }
  // Builds a shutdown checkpoint at the end of WAL.
  RecordBuilder checkpoint() const {
    pg::Checkpoint now = test_control_file().checkpoint();
    now.redo = next_start_;
    now.next_full_xid = 1000;
    return RecordBuilder(pg::Rmgr::kXlog, 0x00).main(pg::encode_checkpoint(now, 15));
  }
};

TEST_F(IngestAuxiliary, EachFileHasTheContentOfItsLastMessage) {
  const Lsn before = ingest(commit(1001));
  EXPECT_EQ(files(before), Files{});
  const Lsn first = ingest(message(kSlot, "one"));
  EXPECT_EQ(files(first), (Files{{kSlot, "one"}}));
  EXPECT_EQ(files(ingest(message(kSnapshot, ""))), (Files{{kSlot, "one"}, {kSnapshot, ""}}));
  EXPECT_EQ(files(ingest(message(kSlot, "two"))), (Files{{kSlot, "two"}, {kSnapshot, ""}}));
  EXPECT_EQ(files(ingest(removal(kSlot))), (Files{{kSnapshot, ""}}));
  EXPECT_EQ(files(ingest(removal(kSlot))), (Files{{kSnapshot, ""}}));
  EXPECT_EQ(files(ingest(message(kSlot, "three"))), (Files{{kSlot, "three"}, {kSnapshot, ""}}));
  EXPECT_EQ(files(first), (Files{{kSlot, "one"}}))
      << "a read at an earlier LSN must still return the files as of that LSN";
}

TEST_F(IngestAuxiliary, AFileInPiecesIsUsedOnlyWhenComplete) {
  using Sizes = std::map<std::string, uint64_t>;
  constexpr uint64_t kTwo = pg::kAuxiliaryPieceMax + 9, kThree = 2 * pg::kAuxiliaryPieceMax + 1;
  ingest(message(kSlot, "one"));
  Lsn lsn = ingest(piece(kSnapshot, 0, kTwo));
  EXPECT_EQ(complete_files(*timeline_, lsn), (Sizes{{kSlot, 3}}));
  const Lsn whole = ingest(piece(kSnapshot, 1, kTwo));
  EXPECT_EQ(complete_files(*timeline_, whole), (Sizes{{kSlot, 3}, {kSnapshot, kTwo}}));
  EXPECT_TRUE(build_bootstrap(*timeline_, whole).has_value());
  EXPECT_EQ(build_bootstrap_files(*timeline_, whole, Bytes(18, std::byte{0xFF})).error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(build_bootstrap_files(*timeline_, whole, Bytes(3)).error().code, ErrorCode::kCorrupt);
  // While a longer version of the snapshot file is only partly written, as after a compute crash, neither its old nor
  // its new version has all pieces, so only the slot file is returned.
  EXPECT_EQ(complete_files(*timeline_, ingest(piece(kSnapshot, 0, kThree))), (Sizes{{kSlot, 3}}));
  ingest(piece(kSnapshot, 1, kThree));
  EXPECT_EQ(complete_files(*timeline_, ingest(piece(kSnapshot, 2, kThree))), (Sizes{{kSlot, 3}, {kSnapshot, kThree}}));
  // The snapshot file shrinks from three pieces to two, and then to a size that fits in a single message.
  ingest(piece(kSnapshot, 0, kTwo));
  EXPECT_EQ(complete_files(*timeline_, ingest(piece(kSnapshot, 1, kTwo))), (Sizes{{kSlot, 3}, {kSnapshot, kTwo}}));
  EXPECT_EQ(complete_files(*timeline_, ingest(message(kSnapshot, "short"))), (Sizes{{kSlot, 3}, {kSnapshot, 5}}));
  EXPECT_EQ(complete_files(*timeline_, whole), (Sizes{{kSlot, 3}, {kSnapshot, kTwo}}))
      << "a read at an earlier LSN must still return the files as of that LSN";
  ingest(piece(kSnapshot, 0, kTwo));
  ingest(piece(kSnapshot, 1, kTwo));
  EXPECT_EQ(complete_files(*timeline_, ingest(removal(kSnapshot))), (Sizes{{kSlot, 3}}));
}

TEST_F(IngestAuxiliary, FilesSurviveFreezeAndReopening) {
  ingest(message(kSlot, "one"));
  const Lsn lsn = ingest(message(kSnapshot, "snap"));
  ASSERT_TRUE(timeline_->checkpoint().has_value());
  timeline_.reset();
  timeline_ = *Timeline::attach(root_id_, *layer::TimelineStore::open(dir_ / "root", {}), nullptr, options());
  ASSERT_TRUE(timeline_->start_ingest().has_value());
  EXPECT_EQ(files(lsn), (Files{{kSlot, "one"}, {kSnapshot, "snap"}}));
  EXPECT_EQ(files(ingest(removal(kSlot))), (Files{{kSnapshot, "snap"}}));
}

TEST_F(IngestAuxiliary, ForgedMessagesAreIgnored) {
  ingest(message(kSlot, "mine"));
  const Bytes good = pg::encode_auxiliary_message({kSlot, false, as_bytes("forged")}, key());
  std::vector<Bytes> forged;
  // The forgeries are a message from a session in database 5, a transactional one, one signed with another key, a
  // truncated one, one with a forbidden path, and one with another prefix.
  forged.push_back(good);
  store<uint32_t>(forged.back().data(), 5);
  forged.push_back(good);
  forged.back()[4] = std::byte{1};
  forged.push_back(pg::encode_auxiliary_message({kSlot, false, as_bytes("forged")}, pg::auxiliary_key({}, {})));
  forged.push_back(good);
  store<uint64_t>(forged.back().data() + 16, load<uint64_t>(good.data() + 16) - 1);
  forged.back().pop_back();
  forged.push_back(pg::encode_auxiliary_message({"global/pg_control", false, as_bytes("forged")}, key()));
  for (const Bytes& main : forged)
    EXPECT_EQ(files(ingest(RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(main))), (Files{{kSlot, "mine"}}));
  Bytes other_prefix = good;
  other_prefix[pg::kLogicalMessageHeaderSize] = std::byte{'H'};
  EXPECT_EQ(files(ingest(RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(other_prefix))), (Files{{kSlot, "mine"}}));
}

TEST_F(IngestAuxiliary, ABranchInheritsTheLatestStatistics) {
  ingest(checkpoint());
  ingest(message(kSlot, "one"));
  const Lsn stopped = ingest(message(kStatistics, "counted"));
  EXPECT_EQ(files(stopped), (Files{{kSlot, "one"}, {kStatistics, "counted"}}));
  const auto child = branch(timeline_, *timeline_->branch_point(stopped, Timeline::Rounding::kExact), "child");
  // Simulate a compute restart: a new compute always writes a shutdown checkpoint as its first record.
  const Lsn started = ingest(checkpoint());
  EXPECT_EQ(files(started), files(stopped));
  ASSERT_TRUE(child->start_ingest().has_value());
  EXPECT_EQ(files(*child, stopped), (Files{{kStatistics, "counted"}}))
      << "the branch must inherit the statistics file at the branch point, but not the slot";
}

TEST_F(IngestAuxiliary, ABranchStartsWithoutItsParentsSlots) {
  ingest(message(kSlot, "parent's"));
  ingest(message(kSnapshot, "parent's"));
  const Lsn at = ingest(commit(1001));
  const auto child = branch(timeline_, *timeline_->branch_point(at, Timeline::Rounding::kExact), "child");
  ASSERT_TRUE(child->start_ingest().has_value());
  EXPECT_EQ(files(*child, at), Files{});
  timeline_ = child;
  EXPECT_EQ(files(ingest(message(kSlot, "its own"))), (Files{{kSlot, "its own"}}));
  EXPECT_EQ(files(ingest(removal(kSlot))), Files{});
}

}  // namespace
}  // namespace helium::pageserver
