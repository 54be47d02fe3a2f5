// Gives credentials to a process that may not open their file. The function is defined in identity.cc.

#pragma once

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::auth {

// Works like load_credentials(), but takes a file that the parent process has opened for reading.
Status adopt_credentials(Fd file);

}  // namespace helium::auth
