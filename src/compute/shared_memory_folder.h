// SharedMemoryFolder: where one life's PostgreSQL has its dynamic shared memory, so that none of it outlasts a kill for long.
//
// PostgreSQL finds what a crash left in /dev/shm by way of its data directory, and ours is new at each start. So the file layer
// puts the segments into /dev/shm/helium-segments-XXXXXX, whose descriptor is locked and inherited: a folder that nobody has locked
// is of nobody who lives, in whatever namespace.
//
// Ownership: it removes its folder. Errors: none: without a folder the segments lie where PostgreSQL puts them. Threads: one.

#pragma once

#include <string>

#include "io/fd.h"

namespace helium::compute {

class SharedMemoryFolder {
 public:
  SharedMemoryFolder();
  ~SharedMemoryFolder();
  SharedMemoryFolder(const SharedMemoryFolder&) = delete;
  SharedMemoryFolder& operator=(const SharedMemoryFolder&) = delete;

  const Fd& fd() const { return fd_; }  // may be none

  // Those of this user whose agent was killed too. From any thread.
  static void remove_orphans();
  // The same if /dev/shm is more than half full: they might keep PostgreSQL from starting.
  static void make_room();

 private:
  std::string path_;
  Fd fd_;
};

}  // namespace helium::compute
