// SimDisk simulates a disk that, like real hardware, loses part of the unsynced data in a power failure.
//
// For each 4 KiB page written since its file's last sync, the durable version, the newest version, or one in between
// survives. Writes tear at page boundaries or, on some disks, at 512-byte sector boundaries. Of the creations, renames
// and removals since a directory's last sync, a prefix or an arbitrary subset survives.
//
// It injects these faults:
// - The power fails before or during any operation, which then throws PowerCut.
// - The disk is full, and a failed write may be partly applied.
// - Bits of durable data flip.
//
// A SimDisk stands for the hardware, and mount() returns the Disk that one run of a process sees. After a power failure
// the Disk from the previous mount() is "dead": it returns errors without throwing, so that destructors can run. The
// class is single-threaded. Pages of zeros use no memory.

#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/io/disk.h"
#include "safekeeper/sim/random.h"

namespace helium::sim {

struct PowerCut {};

class SimDisk {
 public:
  static constexpr size_t kPage = 4096;
  static constexpr size_t kSector = 512;

  explicit SimDisk(Random& random);
  ~SimDisk();

  // Returns the Disk for a new process run. All later calls on the previously returned Disk fail.
  std::shared_ptr<Disk> mount();
  // Cuts the power: decides which unsynced state survives, and makes all later calls on the mounted Disk fail. Also
  // call it after catching PowerCut.
  void cut_power();
  // Simulates the death of the process. The page cache survives, so nothing is lost.
  void kill_process() { ++run_number_; }
  // From now on a power failure only makes the mounted Disk return errors, and does not throw PowerCut. Call it before
  // running destructors.
  void stop_throwing() { suppress_throw_ = true; }
  void lose_everything();  // Replaces the disk with an empty one.

  // Schedules a power failure at the n-th operation from now, where 0 is the next one. nullopt cancels it.
  void cut_power_at(std::optional<uint64_t> operation) {
    cut_at_ = operation ? std::optional(operations_ + *operation) : operation;
  }
  // Like cut_power_at(), but kills only the process.
  void kill_at(uint64_t operation) { kill_at_ = operations_ + operation; }
  // Cuts the power at one in `one_in` operations, at random. 0 means never.
  void set_cut_chance(uint64_t one_in) { cut_one_in_ = one_in; }
  void set_full(bool full) {
    full_ = full;
    full_at_.reset();
  }
  // The disk is full from the n-th operation from now.
  void fill_at(uint64_t operation) { full_at_ = operations_ + operation; }
  void stop_faults() {
    cut_one_in_ = 0;
    cut_at_.reset();
    kill_at_.reset();
    set_full(false);
  }
  uint64_t operations() const { return operations_; }

  // Hook for bugs planted below the Disk interface. If `should_skip` returns true, the operation on that path does
  // nothing and reports success.
  enum class Operation { kSync, kSyncDir };
  std::function<bool(Operation, const std::string& path)> should_skip;

  // Reads a file's current content for the checkers, without injecting faults. Returns no bytes if the file does not
  // exist.
  Bytes peek(const std::string& path, uint64_t offset, size_t size) const;
  std::optional<uint64_t> size_of(const std::string& path) const;
  std::vector<std::string> files() const;
  // Syncs all files and directories, and then flips a bit of a file, so that the damage survives a power cut.
  void flip_bit(const std::string& path, uint64_t offset, int bit);

  struct Stats {
    uint64_t power_cuts = 0, lost_pages = 0, torn_pages = 0, lost_dir_entries = 0, refused_writes = 0, flipped_bits = 0;
  };
  const Stats& stats() const { return stats_; }

 private:
  class Mount;
  class Handle;
  using Page = std::array<std::byte, kPage>;
  struct Inode;
  using InodePtr = std::shared_ptr<Inode>;
  struct NameChange {
    std::string dir;
    std::string removed;  // The name that is removed, if any.
    std::string added;    // The name that is added for `inode`, if any.
    InodePtr inode;
  };
  using Names = std::map<std::string, InodePtr>;

  bool alive(uint64_t run_number) const { return run_number == run_number_; }
  // Counts an operation and injects faults. False if that process run has ended.
  bool step(uint64_t run_number);
  bool skip(Operation operation, const std::string& path) const { return should_skip && should_skip(operation, path); }
  InodePtr find(const std::string& path) const;
  void change_names(NameChange change);
  static void copy_out(const Inode& inode, uint64_t offset, MutableByteView to);
  static void apply(Names& names, const NameChange& change);
  void write(Inode& inode, uint64_t offset, ByteView bytes);
  void sync(Inode& inode);
  void choose_surviving_content(Inode& inode, int mode);
  void choose_surviving_entries();

  Random& random_;
  uint64_t run_number_ = 0;
  bool suppress_throw_ = false;
  uint64_t operations_ = 0;
  std::optional<uint64_t> cut_at_, kill_at_;
  uint64_t cut_one_in_ = 0;
  bool full_ = false;
  std::optional<uint64_t> full_at_;
  uint64_t writes_ = 0;
  Names names_, durable_names_;  // Indexed by path. A directory is an inode without content.
  std::vector<NameChange> pending_;
  Stats stats_;
};

}  // namespace helium::sim
