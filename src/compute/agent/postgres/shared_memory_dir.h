// SharedMemoryDir is the directory for the dynamic shared memory of one run's PostgreSQL. It lets the agent clean up
// the segments of a PostgreSQL that was killed.
//
// PostgreSQL finds leftover segments in /dev/shm through its data directory, but Helium creates a new data directory at
// each start. So the file layer puts the segments into /dev/shm/helium-segments-XXXXXX. The agent locks a descriptor of
// that directory, and PostgreSQL inherits it. An unlocked directory therefore belongs to no live process, in any
// namespace.
//
// Ownership: the destructor removes the directory.
// Errors: none. If the directory cannot be created, the segments stay in PostgreSQL's default location.
// Threads: not thread-safe.

#pragma once

#include <string>

#include "common/io/fd.h"

namespace helium::agent {

class SharedMemoryDir {
 public:
  SharedMemoryDir();
  ~SharedMemoryDir();
  SharedMemoryDir(const SharedMemoryDir&) = delete;
  SharedMemoryDir& operator=(const SharedMemoryDir&) = delete;

  const Fd& fd() const { return fd_; }  // Invalid if the directory could not be created.

  // Removes this user's shared memory directories that no process has locked. They are left behind when an agent is
  // killed along with its PostgreSQL. Any thread may call it.
  static void remove_orphans();
  // Calls remove_orphans() if /dev/shm is more than half full, because orphans might then keep PostgreSQL from
  // starting.
  static void remove_orphans_if_low_on_space();

 private:
  std::string path_;
  Fd fd_;
};

}  // namespace helium::agent
