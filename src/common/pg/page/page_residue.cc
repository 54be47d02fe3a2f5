#include "common/pg/page/page_residue.h"

#include <algorithm>

#include "common/pg/page/page_class.h"

namespace helium::pg {
namespace {

constexpr size_t kTupleXminAt = 0, kTupleXmaxAt = 4, kTupleCidAt = 8, kTupleCtidNumberAt = 16, kTupleInfomaskAt = 20;
constexpr size_t kTupleHeaderBytes = 23;
constexpr uint16_t kComboCid = 0x0020, kXmaxIsMulti = 0x1000, kSpeculativeToken = 0xFFFE;
// Masks for the t_infomask hint bits "committed" and "invalid" of a tuple's xmin and xmax.
constexpr uint16_t kXminHintBits = 0x0300, kXmaxHintBits = 0x0C00;
constexpr size_t kIndexFlagsAt = kBlockSize - 4, kCycleIdAt = kBlockSize - 2;
constexpr uint16_t kSplitEnd = 0x0020, kEvacuating = 0x0001;

bool is_tuple(ByteView page, ItemId id) {
  return id.flags == ItemFlags::kNormal && id.length >= kTupleHeaderBytes && item_in_bounds(page, id);
}

// Recognizes pgvector's index pages. Outside of an index build, pgvector 0.8 changes them only through generic WAL, so
// redo reproduces them completely and their residue is empty.
bool is_pgvector_page(ByteView page) {
  constexpr uint16_t kIvfflatId = 0xFF84, kHnswId = 0xFF90;
  return page_special(page) == kBlockSize - 8 && (page_id(page) == kIvfflatId || page_id(page) == kHnswId);
}

void set_flag(std::byte* flags, uint16_t flag, bool is_set) {
  store(flags, static_cast<uint16_t>((load<uint16_t>(flags) & ~flag) | (is_set ? flag : 0)));
}

std::optional<PageResidue> heap_residue(ByteView page, uint32_t oldest_xid) {
  const auto may_be_running = [&](uint32_t xid) { return xid != 0 && static_cast<int32_t>(xid - oldest_xid) >= 0; };
  PageResidue residue;
  auto& commands = residue.commands;
  const uint16_t count = page_item_count(page);
  for (uint16_t number = 1; number <= count; ++number) {
    const ItemId id = page_item_id(page, number);
    if (id.flags != ItemFlags::kNormal) continue;
    if (!is_tuple(page, id)) return {};
    const std::byte* tuple = page.data() + id.offset;
    const auto infomask = load<uint16_t>(tuple + kTupleInfomaskAt);
    const bool xmin_may_be_running =
        !(infomask & kXminHintBits) && may_be_running(load<uint32_t>(tuple + kTupleXminAt));
    const bool xmax_may_be_running =
        !(infomask & kXmaxHintBits) &&
        ((infomask & kXmaxIsMulti) || may_be_running(load<uint32_t>(tuple + kTupleXmaxAt)));
    if (!xmin_may_be_running && !xmax_may_be_running) continue;
    if (load<uint16_t>(tuple + kTupleCtidNumberAt) == kSpeculativeToken) return {};
    const PageResidue::CommandIdRange command{number, number, load<uint32_t>(tuple + kTupleCidAt),
                                              (infomask & kComboCid) != 0};
    const bool extends_last_range = !commands.empty() && commands.back().last + 1 == number &&
                                    commands.back().cid == command.cid && commands.back().is_combo == command.is_combo;
    if (!extends_last_range) commands.push_back(command);
    commands.back().last = number == count ? UINT16_MAX : number;
  }
  return residue;
}

}  // namespace

std::optional<PageResidue> extract_residue(ByteView page, uint32_t blkno, uint32_t oldest_xid) {
  // A page that no WAL record has changed is stored only as a full image. It never goes through redo, so nothing is
  // lost and its residue (the state that redo does not restore) is empty.
  if (page_was_never_logged(page)) return PageResidue();
  if (!page_header_valid(page)) return {};
  const auto flags = load<uint16_t>(page.data() + kIndexFlagsAt);
  switch (page_kind(page, blkno)) {
    case PageKind::kHeap: return heap_residue(page, oldest_xid);
    case PageKind::kBtree: return PageResidue{{}, load<uint16_t>(page.data() + kCycleIdAt), (flags & kSplitEnd) != 0};
    case PageKind::kBrin: return flags & kEvacuating ? std::nullopt : std::optional(PageResidue());
    case PageKind::kHash:
    case PageKind::kGin:
    case PageKind::kGist:
    case PageKind::kSpgist: return PageResidue();
    case PageKind::kOther: return is_pgvector_page(page) ? std::optional(PageResidue()) : std::nullopt;
    case PageKind::kSequence: break;
  }
  return {};
}

void apply_residue(const PageResidue& residue, MutableByteView page, uint32_t blkno) {
  if (residue.empty() || !page_header_valid(page)) return;
  for (const PageResidue::CommandIdRange& command : residue.commands) {
    for (uint16_t number = command.first; number <= std::min(command.last, page_item_count(page)); ++number) {
      const ItemId id = page_item_id(page, number);
      if (!is_tuple(page, id)) continue;
      store(page.data() + id.offset + kTupleCidAt, command.cid);
      set_flag(page.data() + id.offset + kTupleInfomaskAt, kComboCid, command.is_combo);
    }
  }
  if (page_kind(page, blkno) == PageKind::kBtree) {
    store(page.data() + kCycleIdAt, residue.cycle_id);
    set_flag(page.data() + kIndexFlagsAt, kSplitEnd, residue.is_split_end);
  }
  if (page_stored_checksum(page) != 0) set_page_checksum(page, blkno);
}

}  // namespace helium::pg
