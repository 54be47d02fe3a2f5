// touch: brings memory into the processor's cache, by a load that nothing waits for.
//
// For many addresses in a row, of whose prefetches a processor may drop any. The byte must be readable, and no other thread may write it.

#pragma once

namespace helium::layer {

inline void touch(const void* address) { (void)*static_cast<const volatile char*>(address); }

}  // namespace helium::layer
