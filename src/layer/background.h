// Threads that ingest, flush, compact or upload give way to those that answer reads: on the processors, and in the block cache.

#pragma once

namespace helium::layer {

// For the rest of this thread's life. It needs no privilege; where the system refuses, the thread runs as others do.
void work_in_background();
bool works_in_background();

}  // namespace helium::layer
