// Raises PostgreSQL's ereport(ERROR, …) from inside the file layer. It is for calls after which PostgreSQL would
// otherwise raise a less informative error.

#pragma once

#include "compute/vfs/preload/postgres/symbols.h"

namespace helium::vfs {

// Does not return when it runs inside PostgreSQL. In other programs it does nothing. `hint_text` is optional.
inline void raise_error(const char (&sqlstate)[6], const char* text, const char* hint_text = nullptr) {
  constexpr int kErrorLevel = 21;  // ERROR
  using Start = bool (*)(int, const char*);
  using Code = int (*)(int);
  using Message = int (*)(const char*, ...);
  using Finish = void (*)(const char*, int, const char*);
  const auto start = reinterpret_cast<Start>(dlsym(RTLD_DEFAULT, "errstart"));
  const auto code = reinterpret_cast<Code>(dlsym(RTLD_DEFAULT, "errcode"));
  const auto message = reinterpret_cast<Message>(dlsym(RTLD_DEFAULT, "errmsg_internal"));
  const auto finish = reinterpret_cast<Finish>(dlsym(RTLD_DEFAULT, "errfinish"));
  if (start == nullptr || code == nullptr || message == nullptr || finish == nullptr || !start(kErrorLevel, nullptr))
    return;
  int packed = 0;  // MAKE_SQLSTATE
  for (int i = 0; i < 5; ++i) packed |= (sqlstate[i] - '0') << (6 * i);
  code(packed);
  message("%s", text);
  if (Message add_hint; hint_text != nullptr && find_symbol(add_hint, "errhint")) add_hint("%s", hint_text);
  finish("helium_vfs", 0, "raise_error");
}

}  // namespace helium::vfs
