#include "vfs/request_server.h"

#include <errno.h>
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <numeric>

#include "base/log.h"
#include "vfs/file_names.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kSleepMicros = 500'000;
constexpr std::chrono::milliseconds kHouse{2000};
constexpr std::chrono::milliseconds kHouseWhenFull{200};
constexpr size_t kStreamsMax = 4096;
constexpr uint32_t kFirstWindow = 8;

int errno_of(const Error& error) { return error.code == ErrorCode::kNoSpace ? ENOSPC : EIO; }

int errno_of(Room room) { return room == Room::kThere ? 0 : room == Room::kSoon ? EAGAIN : ENOSPC; }

}  // namespace

void RequestServer::start(PageSource* source) {
  source_ = source;
  for (int i = 0; i < options_.workers; ++i) threads_.emplace_back([this] { work(); });
}

void RequestServer::stop() {
  if (threads_.empty()) return;
  stopping_.store(true);
  arena_.header().doorbell.fetch_add(1);
  futex_wake(arena_.header().doorbell, options_.workers);
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
  while (in_flight_calls_.load() != 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

void RequestServer::work() {
  ArenaHeader& header = arena_.header();
  auto kept = std::chrono::steady_clock::now();
  while (!stopping_.load()) {
    const uint32_t bell = header.doorbell.load();
    const auto pause = header.disk_full.load() != 0 ? kHouseWhenFull : kHouse;
    if (const auto now = std::chrono::steady_clock::now(); now - kept > pause) {
      kept = now;
      reap_dead_processes();
      room_.look();
    }
    if (const auto request = take_mail()) {
      handle(*request);
      continue;
    }
    if (take_hints()) continue;
    header.workers_asleep.fetch_add(1);
    if (!stopping_.load()) futex_wait(header.doorbell, bell, kSleepMicros);
    header.workers_asleep.fetch_sub(1);
  }
}

std::optional<RequestServer::Request> RequestServer::take_mail() {
  ArenaHeader& header = arena_.header();
  const uint32_t words = (header.slots_used.load() + 63) / 64;
  for (uint32_t word = 0; word < words; ++word) {
    uint64_t bits = header.mail_bits[word].load();
    while (bits != 0) {
      const auto index = static_cast<uint32_t>(__builtin_ctzll(bits));
      const uint64_t bit = uint64_t{1} << index;
      bits &= ~bit;
      if ((header.mail_bits[word].fetch_and(~bit) & bit) == 0) continue;  // another worker has it
      const uint32_t slot_index = word * 64 + index;
      ProcessSlot& slot = arena_.slot(slot_index);
      uint32_t raw = slot.mail.load();
      const MailWord posted{raw};
      if (posted.state() != MailState::kPosted) continue;  // withdrawn; the next post rings again
      const Request request{{slot_index, posted.ticket()},
                            static_cast<MailKind>(slot.kind.load()),
                            {slot.entry.load(), slot.life.load()},
                            slot.blkno.load()};
      // What we read belongs together only if the word is still the same.
      if (!slot.mail.compare_exchange_strong(raw, MailWord::make(posted.ticket(), MailState::kTaken).raw)) continue;
      if (bits != 0 && header.workers_asleep.load() != 0) futex_wake(header.doorbell, 1);
      return request;
    }
  }
  return std::nullopt;
}

bool RequestServer::take_hints() {
  ArenaHeader& header = arena_.header();
  std::map<uint32_t, std::vector<uint32_t>> by_entry;
  for (auto& place : header.hints) {
    if (place.load(std::memory_order_relaxed) == 0) continue;
    const uint64_t hint = place.exchange(0);
    if (header.disk_full.load() != 0) continue;
    const auto entry = static_cast<uint32_t>(hint >> 32);
    if (hint != 0 && entry != 0 && entry < header.entries_used.load()) by_entry[entry].push_back(static_cast<uint32_t>(hint));
  }
  for (auto& [entry, blknos] : by_entry) {
    const Arena::Named file = arena_.named(entry);
    if (!file.ref) continue;
    std::vector<uint32_t> batch;
    Lsn required;
    std::sort(blknos.begin(), blknos.end());
    {
      const std::lock_guard lock(mutex_);
      for (const uint32_t blkno : blknos) add_flight(file, blkno, batch, required, nullptr);
    }
    counters_.readahead.fetch_add(batch.size());
    issue(file, std::move(batch), required);
  }
  return !by_entry.empty();
}

void RequestServer::reap_dead_processes() {
  const uint32_t used = arena_.header().slots_used.load();
  for (uint32_t i = 0; i < used; ++i) {
    uint32_t pid = arena_.slot(i).pid.load();
    if (pid != 0 && kill(static_cast<pid_t>(pid), 0) != 0 && errno == ESRCH)
      arena_.slot(i).pid.compare_exchange_strong(pid, 0);
  }
}

void RequestServer::reply(const Waiter& waiter, int error) {
  ProcessSlot& slot = arena_.slot(waiter.slot);
  uint32_t taken = MailWord::make(waiter.ticket, MailState::kTaken).raw;
  const uint32_t done = MailWord::make(waiter.ticket, MailState::kDone, static_cast<uint8_t>(error)).raw;
  if (slot.mail.compare_exchange_strong(taken, done)) futex_wake(slot.mail, 1);
}

void RequestServer::handle(const Request& request) {
  counters_.requests.fetch_add(1);
  if (request.kind == MailKind::kRoom)
    return reply(request.from, errno_of(room_.make_room_to_grow(uint64_t{request.blkno} * kBlockSize)));
  if (request.kind == MailKind::kSlot)
    return reply(request.from, errno_of(room_.make_slot(std::min(Need{request.blkno}, Need::kStaying))));
  if (request.kind == MailKind::kWalToRead || request.kind == MailKind::kWalToArchive) {
    const auto answer = [this, from = request.from](int error) { reply(from, error); };
    const WalRequestHandler* handler = wal_handler_.load();
    return handler == nullptr ? answer(0) : (*handler)({request.blkno, request.kind == MailKind::kWalToArchive, answer});
  }
  // PostgreSQL runs user code: what it wrote into shared memory is not trusted with our own.
  if (request.entry.index >= arena_.header().entries_used.load()) return reply(request.from, EINVAL);
  const Arena::Named what = arena_.named(request.entry.index);
  if (what.ref != request.entry) return reply(request.from, 0);  // removed: the process looks again
  switch (request.kind) {
    case MailKind::kResolve:
      if (what.key.kind == EntryKind::kRelation) return make_known(request, what);
      break;
    case MailKind::kList:
      if (what.key.kind == EntryKind::kDatabase) return make_known(request, what);
      break;
    case MailKind::kFetch:
      if (what.key.kind == EntryKind::kRelFile || what.key.kind == EntryKind::kSlruFile) return fetch(request, what);
      break;
    case MailKind::kSlot:
    case MailKind::kWalToRead:
    case MailKind::kWalToArchive:
    case MailKind::kRoom: break;
  }
  reply(request.from, EINVAL);
}

// --- relations and databases ---

void RequestServer::make_known(const Request& request, const Arena::Named& what) {
  {
    const std::lock_guard lock(mutex_);
    const auto [place, first] = becoming_known_.try_emplace(request.entry);
    place->second.push_back(request.from);
    if (!first) return;
  }
  const Status done = request.kind == MailKind::kResolve ? resolve(what) : list(what.key);
  if (!done) {
    counters_.errors.fetch_add(1);
    log::warn("cannot ask storage for relations",
              {{"database", what.key.dbnode}, {"relation", what.key.relnode}, {"error", done.error()}});
  }
  std::vector<Waiter> waiters;
  {
    const std::lock_guard lock(mutex_);
    const auto place = becoming_known_.find(request.entry);
    waiters = std::move(place->second);
    becoming_known_.erase(place);
  }
  for (const Waiter& waiter : waiters) reply(waiter, done ? 0 : errno_of(done.error()));
  if (request.kind == MailKind::kResolve && done) learn_database(what.key);
}

Result<ForkSizes> RequestServer::sizes_of(const EntryKey& relation) {
  if (arena_.is_database_known(relation)) return ForkSizes{};  // it needs none
  {
    const std::lock_guard lock(mutex_);
    Learnt& learnt = learnt_[uint64_t{relation.spcnode} << 32 | relation.dbnode];
    ++learnt.questions;
    if (learnt.relations) {
      const auto known = learnt.relations->find(relation.relnode);
      return known == learnt.relations->end() ? ForkSizes{} : known->second;
    }
  }
  counters_.rel_infos.fetch_add(1);
  return source_->rel_info(relation.spcnode, relation.dbnode, relation.relnode, Lsn());
}

// Who works in a database asks for one relation after the other. Soon storage is asked for the list, which answers further
// questions. With more questions than it has relations, many are about new ones: then all are made known, at the cost
// of what the questions have cost so far, and there are no more questions, nor entries for them.
void RequestServer::learn_database(const EntryKey& relation) {
  const EntryKey database = database_key(relation.spcnode, relation.dbnode);
  const uint64_t id = uint64_t{relation.spcnode} << 32 | relation.dbnode;
  std::shared_ptr<const Relations> known;
  {
    const std::lock_guard lock(mutex_);
    Learnt& learnt = learnt_[id];
    if (learnt.questions < learnt.next_at) return;
    learnt.next_at = learnt.questions * 2;  // should it fail: each relation is asked for by itself until then
    known = learnt.relations;
  }
  if (known) {
    if (!make_database_known(database, *known)) return;
    const std::lock_guard lock(mutex_);
    learnt_.erase(id);
    return;
  }
  auto relations = ask_for_relations(database);
  if (!relations) return;
  const std::lock_guard lock(mutex_);
  learnt_[id].next_at = relations->size() + 1;
  learnt_[id].relations = std::make_shared<const Relations>(std::move(*relations));
}

Result<RequestServer::Relations> RequestServer::ask_for_relations(const EntryKey& database) {
  counters_.list_rels.fetch_add(1);
  HELIUM_ASSIGN(const auto rels, source_->list_rels(database.spcnode, database.dbnode));
  Relations relations;
  for (const auto& [rel, nblocks] : rels) relations[rel.relnode][static_cast<size_t>(rel.forknum)] = nblocks;
  return relations;
}

Status RequestServer::resolve(const Arena::Named& relation) {
  if (arena_.entry(relation.ref.index).flags.load() & kFlagResolved) return {};
  HELIUM_ASSIGN(const ForkSizes sizes, sizes_of(relation.key));
  return files_.make_relation_known(relation, sizes,
                                    [this](const pg::RelTag& init, uint32_t nblocks) { return init_pages(init, nblocks); });
}

Status RequestServer::list(const EntryKey& database) {
  if (arena_.is_database_known(database)) return {};
  HELIUM_ASSIGN(const Relations relations, ask_for_relations(database));
  return make_database_known(database, relations);
}

Status RequestServer::make_database_known(const EntryKey& database, const Relations& relations) {
  for (const auto& [relnode, sizes] : relations) {
    if (stopping_.load()) return fail(ErrorCode::kCanceled, "the cache is stopping");
    const EntryKey key = relation_key(database.spcnode, database.dbnode, relnode);
    const EntryRef relation = arena_.find_or_add(key);
    if (!relation) return fail(ErrorCode::kNoSpace, "the shared arena is full");
    HELIUM_TRY(files_.make_relation_known(
        {relation, key}, sizes, [this](const pg::RelTag& init, uint32_t nblocks) { return init_pages(init, nblocks); }));
  }
  files_.finish_database(database);
  return {};
}

Result<Bytes> RequestServer::init_pages(const pg::RelTag& init, uint32_t nblocks) {
  std::vector<uint32_t> blknos(nblocks);
  std::iota(blknos.begin(), blknos.end(), 0);
  Bytes pages;
  for (auto& [blkno, page] : wait_for_pages(*source_, init, blknos, Lsn())) {
    if (!page) return fail(std::move(page).error().context("init fork " + pg::to_string(init)));
    pages.insert(pages.end(), page->begin(), page->end());
  }
  return pages;
}

// --- blocks ---

uint32_t RequestServer::widen(uint32_t entry, uint32_t blkno) {
  if (streams_.size() >= kStreamsMax) streams_.clear();
  Stream& stream = streams_[entry];
  // A miss exactly where the last fetch ended is somebody reading on; any other miss starts anew.
  const bool goes_on = stream.next != 0 && blkno == stream.next;
  if (!goes_on) stream.window = 0;
  else stream.window = stream.window == 0 ? kFirstWindow : std::min(stream.window * 2, options_.readahead_blocks_max);
  stream.next = blkno + 1 + stream.window;
  return stream.window;
}

bool RequestServer::add_flight(const Arena::Named& file, uint32_t blkno, std::vector<uint32_t>& batch, Lsn& required,
                               const Waiter* waiter) {
  Entry& entry = arena_.entry(file.ref.index);
  const BlockId id = block_id(file.ref.index, blkno);
  const auto known = flights_.find(id);
  if (known != flights_.end()) {
    if (waiter != nullptr) known->second.waiters.push_back(*waiter);
    return true;
  }
  const SeenBlock seen = arena_.touch(entry, blkno);
  if (seen.cell == nullptr || seen.plan() != ReadPlan::kFetch) return false;
  if (!arena_.is_alive(file.ref)) return false;  // behind the word: was it the file's?
  Flight& flight = flights_[id];
  flight.ticket = {file, blkno, seen};
  required = std::max(required, files_.not_modified_since(flight.ticket));
  flight.started = std::chrono::steady_clock::now();
  if (waiter != nullptr) flight.waiters.push_back(*waiter);
  batch.push_back(blkno);
  return true;
}

void RequestServer::fetch(const Request& request, const Arena::Named& file) {
  Entry& entry = arena_.entry(file.ref.index);
  std::vector<uint32_t> batch;
  std::vector<uint32_t> ahead;
  Lsn required, ahead_required;
  {
    const std::lock_guard lock(mutex_);
    if (!add_flight(file, request.blkno, batch, required, &request.from)) {
      // Not absent any more, or somebody is at it: the process looks again.
      const bool full = arena_.touch_cell(entry, request.blkno) == nullptr && arena_.is_alive(file.ref);
      return reply(request.from, full ? ENOSPC : 0);
    }
    if (batch.empty()) return;  // already on its way
    // On a full disk, what is read ahead would take the place of something.
    const uint32_t window = arena_.header().disk_full.load() != 0 ? 0 : widen(file.ref.index, request.blkno);
    const uint32_t end = std::min(arena_.size(file.ref) / kBlockSize, request.blkno + 1 + std::min(window, room_.budget() / 16));
    for (uint32_t blkno = request.blkno + 1; blkno < end; ++blkno) {
      // The first few travel with the block that is waited for, the rest behind it.
      const bool near = blkno - request.blkno < kFirstWindow;
      add_flight(file, blkno, near ? batch : ahead, near ? required : ahead_required, nullptr);
    }
  }
  counters_.wanted.fetch_add(1);
  counters_.readahead.fetch_add(batch.size() + ahead.size() - 1);
  issue(file, std::move(batch), required);
  issue(file, std::move(ahead), ahead_required);
}

void RequestServer::issue(const Arena::Named& file, std::vector<uint32_t> batch, Lsn required) {
  if (batch.empty()) return;
  const uint32_t base = first_blkno(file.key);
  for (uint32_t& blkno : batch) blkno += base;
  in_flight_calls_.fetch_add(static_cast<int>(batch.size()));
  source_->get_pages(block_file(file.key), std::move(batch), required,
                     [this, index = file.ref.index, base](uint32_t blkno, Result<ByteView> page) {
                       landed(index, blkno - base, std::move(page));
                       in_flight_calls_.fetch_sub(1);
                     });
}

void RequestServer::landed(uint32_t index, uint32_t blkno, Result<ByteView> page) {
  FillTicket ticket;
  Need need;
  {
    const std::lock_guard lock(mutex_);
    const auto flight = flights_.find(block_id(index, blkno));
    if (flight == flights_.end()) return;
    ticket = flight->second.ticket;
    need = flight->second.waiters.empty() ? Need::kPassing : Need::kUrgent;
  }
  Status outcome;
  if (!page) {
    outcome = fail(std::move(page).error());
  } else if (page->size() != kBlockSize) {
    outcome = fail(ErrorCode::kCorrupt, "storage sent a page of " + std::to_string(page->size()) + " bytes");
  } else if (auto filled = files_.fill(ticket, *page, need); !filled) {
    outcome = fail(std::move(filled).error());
  } else {
    (*filled == FillOutcome::kFilled ? counters_.filled : counters_.fills_void).fetch_add(1);
  }
  std::vector<Waiter> waiters;
  {
    const std::lock_guard lock(mutex_);
    const auto flight = flights_.find(block_id(index, blkno));
    waiters = std::move(flight->second.waiters);
    const auto took = std::chrono::steady_clock::now() - flight->second.started;
    counters_.micros.fetch_add(waiters.size() * static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::microseconds>(took).count()));
    flights_.erase(flight);
  }
  // What fails for a block that is gone is nobody's error: who waits looks again, and may mean a later one in its place.
  if (!arena_.is_alive(ticket.file.ref) || (!page && ticket.seen.cell->word.load() != ticket.seen.word.raw)) outcome = {};
  if (!outcome) {
    counters_.errors.fetch_add(1);
    // Read ahead for nobody: whoever comes for the block will ask again and hear of it.
    if (!waiters.empty() && outcome.error().code != ErrorCode::kCanceled)
      log::warn("cannot fetch block", {{"file", name_of(ticket.file.key)}, {"blkno", blkno}, {"error", outcome.error()}});
  }
  for (const Waiter& waiter : waiters) reply(waiter, outcome ? 0 : errno_of(outcome.error()));
}

void RequestServer::add_metrics(CacheMetrics& metrics) const {
  metrics.requests = counters_.requests.load();
  metrics.rel_infos = counters_.rel_infos.load();
  metrics.list_rels = counters_.list_rels.load();
  metrics.blocks_wanted = counters_.wanted.load();
  metrics.blocks_readahead = counters_.readahead.load();
  metrics.blocks_filled = counters_.filled.load();
  metrics.fills_void = counters_.fills_void.load();
  metrics.fetch_errors = counters_.errors.load();
  metrics.wait_micros = counters_.micros.load();
}

}  // namespace helium::vfs
