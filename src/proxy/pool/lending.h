// Lending decides which client of a pool gets which server connection, and when connections are opened and closed.
//
// A group is the set of clients that can use the same connections. The clients of a group are served in order of
// arrival. A client gets the connection that it used last if that is idle, because it then needs no reset. At the
// limit, connections move from group to group until the groups that have waiting clients have equal shares.
// Anybody can send anonymous requests, so their groups together get only half of the limit, but at least one each.
//
// The caller reports events, and then carries out next_action() until there is none. There is no I/O and no clock.
// lending_test.cc checks the rules on seeded schedules.

#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

namespace helium::proxy {

class Lending {
 public:
  using Id = uint64_t;  // of a group, a client or a connection; 0 stands for none
  static constexpr size_t kMaxOpeningPerGroup = 4;

  struct Action {
    enum class Kind {
      kLend,   // give the connection to the client
      kOpen,   // open a connection with this new id, and report on_opened() or on_open_failed()
      kClose,  // close the idle connection, without reporting on_closed()
    };
    Kind kind{};
    Id group = 0, connection = 0, client = 0;
  };

  explicit Lending(size_t limit) : limit_(limit) {}
  void set_limit(size_t limit) { limit_ = limit; }

  void on_request(Id group, Id client, bool is_anonymous = false);
  void on_request_withdrawn(Id group, Id client);
  // `user` is the client whose session state the connection has, or 0 if it has none.
  void on_returned(Id group, Id connection, Id user);
  void on_opened(Id group, Id connection);
  // Returns the clients that must be refused, because their group has no other connection to wait for. If it has one,
  // the group opens no more until on_retry_time().
  std::vector<Id> on_open_failed(Id group);
  void on_retry_time();
  void on_closed(Id group, Id connection);  // for a connection that was idle or lent
  // Lends the idle connection that has the session state of `user`, if there is one.
  std::optional<Id> take_connection_of(Id group, Id user);

  std::optional<Action> next_action();
  size_t connection_count() const { return connection_count_; }  // including those that are being opened
  size_t waiter_count() const;

 private:
  struct Waiter {
    Id client;
    uint64_t arrival;
  };
  struct Idle {
    Id connection, user;
  };
  struct Group {
    std::deque<Waiter> waiters;
    std::vector<Idle> idle;  // the one that was returned first is at the front
    size_t connections = 0, opening = 0;
    bool is_paused = false, is_anonymous = false;

    bool needs_connection() const;
    bool must_yield_to(const Group& other) const;
  };

  std::optional<Action> resize();
  Action close_one(Id id);
  void forget_if_unused(Id id);

  size_t limit_;
  size_t connection_count_ = 0;
  uint64_t last_number_ = 0;  // of a connection or an arrival
  std::map<Id, Group> groups_;
};

}  // namespace helium::proxy
