// The precompiled header of all components. See precompiled.cmake. A change of any header here rebuilds everything.

#ifndef HELIUM_PRECOMPILED_COMMON_H
#define HELIUM_PRECOMPILED_COMMON_H

#include <format>

// Every unit would instantiate the formatters of std::format, which <ostream> and <chrono> use. The library has them,
// and its header makes these declarations itself for C++20. The names are internal, so this is only for one version.
#if _GLIBCXX_RELEASE == 16 && !defined(__clang__)
namespace std::__format {
extern template _Sink_iter<char> __do_vformat_to<char, 1>(_Sink_iter<char>, string_view, format_context&);
extern template _Sink_iter<wchar_t> __do_vformat_to<wchar_t, 1>(_Sink_iter<wchar_t>, wstring_view, wformat_context&);
}  // namespace std::__format
#endif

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
