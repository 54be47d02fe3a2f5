// g++ generates the code of this header here. See precompiled.cmake.

#include "common_templates.h"
