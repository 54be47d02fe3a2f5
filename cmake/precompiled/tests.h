// The precompiled header of the unit tests, in addition to common.h. See precompiled.cmake.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common.h"
