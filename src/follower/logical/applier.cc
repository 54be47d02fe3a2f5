#include "follower/logical/applier.h"
#include <utility>

namespace helium::follower::logical {
namespace {

constexpr size_t kMaxPendingBytes = 16 << 20, kMaxKeyBytes = 64 << 20;

bool take_relation(Applier::Entry& entry, const std::vector<PublishedColumn>& columns) {
  const Table& table = *entry.table;
  entry.width = columns.size();
  entry.key.clear();
  for (const size_t own : table.key)
    for (size_t i = 0; i < columns.size(); ++i)
      if (columns[i].is_identity && columns[i].name == table.columns[own].name) entry.key.push_back(i);
  return entry.key.size() == table.key.size() &&
         (entry.treatment == Treatment::kRefetch || (entry.key == table.key && entry.width == table.columns.size()));
}

}  // namespace

Treatment choose_treatment(const Table& before, const Table& after, bool has_stream) {
  if (before.file != after.file || !before.is_readable || !after.is_readable) return Treatment::kCopy;
  const bool is_unaltered = before.version == after.version;
  if (!has_stream || before.membership.empty() || before.membership != after.membership)
    return is_unaltered ? Treatment::kCompare : Treatment::kCopy;
  if (is_unaltered) return Treatment::kApply;
  // A cast to a type outside pg_catalog could run a user's function on the source.
  for (const size_t column : after.key)
    if (after.columns[column].key_type.contains('.')) return Treatment::kCopyIfChanged;
  return before.has_key() && before.key_version == after.key_version ? Treatment::kRefetch : Treatment::kCopyIfChanged;
}

Status Applier::take(Message& message) {
  if (message.kind != Message::kRelation && message.kind != Message::kChange) return {};
  const auto found = entries_.find(message.table);
  if (found == entries_.end() || found->second.treatment > Treatment::kCopyIfChanged) return {};
  Entry& entry = found->second;
  if (entry.treatment == Treatment::kCopyIfChanged ||
      !(message.kind == Message::kRelation ? take_relation(entry, message.columns)
                                           : take_change(entry, message.change)))
    require_copy(entry);
  return pending_bytes_ > kMaxPendingBytes ? flush() : Status();
}

bool Applier::take_change(Entry& entry, RowChange& change) {
  const bool has_after = change.kind != RowChange::kDelete, has_before = !has_after || !change.before.empty();
  if ((has_after && change.after.size() != entry.width) || (has_before && change.before.size() != entry.width))
    return false;
  for (Tuple* tuple : {&change.before, &change.after}) {
    for (size_t i = 0; i < entry.key.size() && !tuple->empty(); ++i) {
      Field& field = (*tuple)[entry.key[i]];
      if (field.state == Field::kUnchanged && has_before) field = change.before[entry.key[i]];
      if (field.state == Field::kUnchanged) return false;
      if (entry.treatment != Treatment::kRefetch) continue;
      entry.changed_keys.add(i, field);
      key_bytes_ += sizeof(Field) + field.text.size();
    }
    for (const Field& field : *tuple) pending_bytes_ += sizeof(Field) + field.text.size();
  }
  if (entry.treatment == Treatment::kRefetch) return key_bytes_ <= kMaxKeyBytes;
  pending_bytes_ += sizeof(RowChange);
  entry.pending.push_back(std::move(change));
  return true;
}

void Applier::require_copy(Entry& entry) {
  entry = {entry.table, Treatment::kCopy};
  has_failed_table_ = true;
}

Status Applier::flush() {
  pending_bytes_ = 0;
  for (auto& [oid, entry] : entries_) {
    if (entry.pending.empty()) continue;
    const Table& table = *entry.table;
    if (!table.disable_triggers.empty()) HELIUM_TRY(target_.execute(table.disable_triggers));
    HELIUM_ASSIGN(const bool fits, write_changes(target_, table, std::exchange(entry.pending, {})));
    if (!table.enable_triggers.empty()) HELIUM_TRY(target_.execute(table.enable_triggers));
    if (!fits) require_copy(entry);
  }
  return {};
}

}  // namespace helium::follower::logical
