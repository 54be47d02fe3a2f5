// touch() brings memory into the CPU cache with a load whose result is not used.
//
// Use it instead of a prefetch for many addresses in a row, because the CPU may drop prefetches. The byte must be
// readable, and no other thread may write it.

#pragma once

namespace helium::layer {

inline void touch(const void* address) { (void)*static_cast<const volatile char*>(address); }

}  // namespace helium::layer
