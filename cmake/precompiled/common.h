// The precompiled header of all components. See precompiled.cmake. A change of any header here rebuilds everything.

#ifndef HELIUM_PRECOMPILED_COMMON_H
#define HELIUM_PRECOMPILED_COMMON_H

#include <algorithm>
#include <array>
#include <atomic>
#include <charconv>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <expected>
#include <filesystem>
#include <fstream>
#include <functional>
#include <future>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <random>
#include <ranges>
#include <set>
#include <shared_mutex>
#include <span>
#include <sstream>
#include <string>
#include <thread>
#include <unordered_map>
#include <unordered_set>
#include <variant>
#include <vector>
#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/cluster_identity.h"
#include "common/base/ids.h"
#include "common/base/log.h"
#include "common/base/lsn.h"
#include "common/base/output.h"
#include "common/base/result.h"
#include "common/base/text/json.h"
#include "common/base/threads/mutex.h"
#include "common/base/timestamp.h"

#endif
