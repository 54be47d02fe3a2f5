#include "compute/vfs/eviction/residues.h"

#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

uint64_t memory_of(const pg::PageResidue& residue) {
  constexpr uint64_t kNodes = 144;
  return kNodes + residue.commands.capacity() * sizeof(pg::PageResidue::CommandIdRange);
}

}  // namespace

std::optional<uint32_t> Residues::add(pg::PageResidue residue, uint32_t stamp) {
  if (residue.empty()) return 0;
  const MutexLock lock(mutex_);
  auto use = uses_.find(residue);
  if (use == uses_.end()) {
    if (bytes_ + memory_of(residue) > bytes_max_ || last_number_ == UINT32_MAX) return {};
    use = uses_.emplace(std::move(residue), Use{++last_number_, stamp}).first;
    by_number_[last_number_] = &use->first;
    bytes_ += memory_of(use->first);
  }
  if (epoch_before(use->second.last_stamp, stamp)) use->second.last_stamp = stamp;
  return use->second.number;
}

std::optional<pg::PageResidue> Residues::find(uint32_t number) const {
  if (number == 0) return {};
  const MutexLock lock(mutex_);
  const auto found = by_number_.find(number);
  return found == by_number_.end() ? std::nullopt : std::optional(*found->second);
}

void Residues::drop_settled(const Horizon& horizon) {
  const MutexLock lock(mutex_);
  std::erase_if(uses_, [&](const auto& use) REQUIRES(mutex_) {
    if (!horizon.is_settled(use.second.last_stamp)) return false;
    by_number_.erase(use.second.number);
    bytes_ -= memory_of(use.first);
    return true;
  });
}

uint64_t Residues::bytes() const {
  const MutexLock lock(mutex_);
  return bytes_;
}

}  // namespace helium::vfs
