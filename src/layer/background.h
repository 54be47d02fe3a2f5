// Threads that ingest, flush, compact or upload give way to those that answer reads: on the processors, and in the block cache.
//
// A nice value makes a thread give way to all of its scheduling group, and cannot be taken back. Where PostgreSQL may be in that
// group, as in a container, a busy compute would starve the ingest that it waits for: so there the default is 0.
// Source: sched(7), "The autogroup feature". Safe from any thread.

#pragma once

#include <filesystem>

namespace helium::layer {

inline constexpr int kBackgroundNice = 19;  // a seventieth of a reader's weight

// Linux shares the processors out by session: autogroups are on, and no cgroup overrides them. `root` has proc and sys.
bool schedules_by_session(const std::filesystem::path& root = "/");
int default_background_nice();

// On top of the process's own, for threads that begin later. 0 until it is set.
void set_background_nice(int nice);
// For the rest of this thread's life. Where the system refuses, the thread runs as others do.
void work_in_background();
bool works_in_background();

}  // namespace helium::layer
