// Bounds-checked primitives for editing a PostgreSQL page during redo. They give exactly the same results as bufpage.c.
//
// Pages and arguments are untrusted, and each function checks before it writes. After a kRedo error the page may still
// be partly modified (see redo_block() and redo_block_in_place()). Scratch space is on the stack, not the heap.
// Source: PostgreSQL 15 bufpage.c.

#pragma once

#include <cstdint>
#include <span>

#include <fmt/format.h>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/pg/page/page.h"

namespace helium::redo {

// Returns a kRedo error that states only the cause. The caller adds the record, page and LSN.
template <typename... Args>
std::unexpected<Error> redo_error(fmt::format_string<Args...> text, Args&&... args) {
  return fail(ErrorCode::kRedo, fmt::format(text, std::forward<Args>(args)...));
}

inline constexpr uint32_t kMaxItemIds = (pg::kBlockSize - pg::kPageHeaderSize) / pg::kItemIdSize;  // 2042
inline constexpr uint32_t kMaxHeapTuplesPerPage = 291;
inline constexpr uint32_t kMaxHeapTupleSize = 8160;

// Checks that 24 ≤ lower ≤ upper ≤ special ≤ 8192 and that special is aligned. Fails for a new (all-zero) page, which
// has no items to edit.
Status check_page_pointers(ByteView page);

// Returns the line pointer of item `number`. Fails if it does not exist.
Result<pg::ItemId> get_item_id(ByteView page, uint16_t number);
// Returns the bytes of item `number`. Fails unless it exists, has storage and lies within the page's tuple space.
Result<MutableByteView> get_item(MutableByteView page, uint16_t number);

enum class AddMode : uint8_t {
  kHeap,       // PAI_OVERWRITE | PAI_IS_HEAP: the item id must be unused, or one past the last
  kOverwrite,  // PAI_OVERWRITE: like kHeap, but without the heap's limit on the number of items
  kIndex,      // Inserts the item id, and shifts the existing ones from that position on up by one.
};
// Adds an item at an explicit offset number, like PageAddItemExtended.
Status add_item(MutableByteView page, ByteView item, uint16_t number, AddMode mode);

// Returns the special area. Fails unless the page pointers are valid and the area has exactly `size` bytes.
Result<std::byte*> special_area(MutableByteView page, uint32_t size);

// Initializes an empty page and copies the special area of `from` into it.
Status init_page_copy_special(MutableByteView page, ByteView from);

// Packs heap tuples against the special area in reverse order of their item ids, like PageRepairFragmentation. Trailing
// unused item ids are removed if `truncate_unused` is true. PostgreSQL before 15 keeps them.
Status repair_fragmentation(MutableByteView page, bool truncate_unused = true);
// Removes trailing unused line pointers, like PageTruncateLinePointerArray.
void truncate_line_pointers(MutableByteView page);

// The next four functions correspond to PageIndexTupleDelete, PageIndexTupleDeleteNoCompact, PageIndexMultiDelete and
// PageIndexTupleOverwrite.
Status delete_index_item(MutableByteView page, uint16_t number);
Status delete_index_item_no_compact(MutableByteView page, uint16_t number);
// `numbers` holds ascending u16 item numbers and may be unaligned.
Status delete_index_items(MutableByteView page, ByteView numbers);
Status overwrite_index_item(MutableByteView page, uint16_t number, ByteView item);

}  // namespace helium::redo
