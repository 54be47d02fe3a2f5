#include "control/nodes/route_log.h"

#include <sys/inotify.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::nodes {
namespace {

constexpr size_t kRoutesPerResponse = 1000;
constexpr size_t kRouteBytesPerResponse = 2 << 20;
// The log also remembers removed routes. It starts again when it has grown by this many entries and has doubled.
constexpr size_t kRouteLogGrowthMax = 100'000;

}  // namespace

Result<RouteLog> RouteLog::open(std::filesystem::path dir) {
  RouteLog log;
  log.dir_ = std::move(dir);
  log.events_ = Fd(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  if (!log.events_ || ::inotify_add_watch(log.events_.get(), log.dir_.c_str(), IN_MOVED_TO | IN_DELETE) < 0)
    return fail_errno("watch the directory of routes", errno);
  HELIUM_TRY(log.update());
  return log;
}

void RouteLog::record(const std::filesystem::path& file) {
  if (file.extension() != ".json") return;
  uint64_t& position = positions_[file.stem()];
  ids_.erase(position);
  position = ++head_;
  ids_[position] = file.stem();
}

Status RouteLog::list_directory() {
  name_ = auth::random_password();
  ids_.clear();
  positions_.clear();
  ++head_;  // A removal may have been missed, so no earlier position is current.
  std::error_code error;
  for (std::filesystem::directory_iterator entry(dir_, error), end; !error && entry != end; entry.increment(error))
    record(entry->path());
  if (error) return fail_errno("list the routes", error.value());
  listed_ = ids_.size();
  needs_list_ = false;
  return {};
}

Status RouteLog::update() {
  char buffer[16 << 10];
  for (ssize_t size; (size = ::read(events_.get(), buffer, sizeof(buffer))) > 0;) {
    for (const char* at = buffer; at < buffer + size;) {
      inotify_event event;
      std::memcpy(&event, at, sizeof(event));
      if ((event.mask & IN_Q_OVERFLOW) != 0) needs_list_ = true;
      if (event.len > 0) record(at + sizeof(event));
      at += sizeof(event) + event.len;
    }
  }
  if (ids_.size() > 2 * listed_ + kRouteLogGrowthMax) needs_list_ = true;
  return needs_list_ ? list_directory() : Status();
}

Result<node::RoutesResponse> RouteLog::changes_after(const node::RoutesRequest& applied) const {
  node::RoutesResponse response{.feed = name_};
  size_t bytes = 0;
  for (auto each = ids_.upper_bound(applied.feed == name_ ? applied.position : 0); each != ids_.end(); ++each) {
    if (response.routes.size() == kRoutesPerResponse || bytes > kRouteBytesPerResponse) {
      response.has_more = true;
      return response;
    }
    const Result<std::string> text = read_text_file(dir_ / (each->second + ".json"));
    if (!text && text.error().code != ErrorCode::kNotFound) return fail(text.error());
    bytes += (response.routes[each->second] = text.value_or("")).size();
    response.position = each->first;
  }
  response.position = head_;
  return response;
}

}  // namespace helium::nodes
