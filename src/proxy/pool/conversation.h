// Conversation translates between one pooled client and the server connections that it uses one after another, so that
// the client sees a single session. It determines when the client needs a connection and when it can return it, and it
// keeps the client's prepared statements and settings. Other session state, such as an advisory lock, cannot move to
// another connection. The client is *pinned* to its connection while it has any.
//
// Each message to the server is queued, and the server's responses are matched to that queue. Some messages are the
// pool's own, and the client does not see their responses. The effect of a message on the lists of statements is
// recorded when the message is sent, and undone if PostgreSQL fails or skips it. After an error, PostgreSQL skips
// everything up to the next Sync. So a message may rely on an unconfirmed effect of the same batch, but it waits for
// the effects of earlier batches.
//
// There is no I/O here, and both sides are untrusted. docs/protocols/serverless.md describes the translation.
// Source: PostgreSQL 18 documentation, "Frontend/Backend Protocol"; PostgresMain() in postgres.c.

#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "proxy/pool/server_state.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {

class Conversation {
 public:
  static constexpr size_t kStatementBytesMax = 4 << 20;  // of a named statement

  // `reported` are the settings that the client was given at login, and `overrides` the settings that it has changed
  // from those of a new server connection.
  Conversation(StatementStore& store, Settings reported, Settings overrides)
      : store_(store), reported_(std::move(reported)), overrides_(std::move(overrides)) {}

  void from_client(std::string_view bytes) { input_ += bytes; }
  // What advance() needs before it can continue.
  enum class Needs {
    kInput,      // from_client()
    kServer,     // attach() or reject()
    kResponses,  // from_server()
    kNothing,    // the client has sent Terminate
  };
  // Translates the client's messages as far as possible, and appends the result to `out`. It is for the server if one
  // is attached, and otherwise for the client. Fails with kProtocolViolation.
  ClientResult<Needs> advance(std::string& out);
  // Translates the server's messages, and appends the result to `to_client`. Fails with kProtocolViolation.
  ClientResult<void> from_server(std::string_view bytes, std::string& to_client);

  // Starts to use a server connection, which must outlive the call of detach(). `is_same_session` means that nothing
  // has happened on it since this client's last detach(). Otherwise the caller must have run ServerState::hand_over().
  void attach(ServerState& server, bool is_same_session);
  // Returns true if no request is in progress and no transaction is open.
  bool is_idle() const;
  // Returns true if the server may have session state that would be lost with it. Otherwise another client can have the
  // server while this one is idle.
  bool is_pinned() const { return has_state_ || needs_check_ || cannot_move_; }
  // Returns a query for the server that finds out whether the client is pinned, or an empty string if that is known.
  // Requires is_idle(). The client may send further requests at once.
  std::string begin_check();
  void detach();  // marks the server as not reusable unless is_idle()
  // Fails the request that needs a server with an ERROR, which is appended to `to_client`. The session continues.
  void reject(const Refusal& refusal, std::string& to_client);

  const Settings& overrides() const { return overrides_; }
  size_t buffer_bytes() const { return input_.capacity() + response_start_.capacity(); }  // for incomplete messages

 private:
  enum class Effect : uint8_t {
    kNone,
    kDefines,           // adds `statement` to the client's list as `name`
    kCloses,            // removes it
    kDeallocates,       // removes `name` from that list when the command completes
    kDescribesCopy,     // adds `statement` to the server's list, and learns its shape
    kUsesCopy,          // needs `statement` on the server
    kDefinesUnnamed,    // makes `statement` the unnamed statement when it is parsed
    kDescribesUnnamed,  // learns the shape of the unnamed statement
    kChecksState,       // determines has_state_
    kFails,             // fails on purpose; the client gets the ErrorResponse in `name` instead
  };
  struct Request {
    char type = 0;
    Effect effect = Effect::kNone;
    bool is_hidden = false;     // the client gets none of its responses, except for an error
    bool is_change = false;     // it may change a list of statements
    bool has_response = false;  // the server has begun to respond
    std::string name{};
    PreparedStatement statement{};
  };
  // The part of a client's message that has arrived.
  struct Incoming {
    char type;
    size_t size;  // of the whole payload
    std::string_view payload;
    bool is_complete() const { return payload.size() == size; }
  };
  using Wait = std::optional<Needs>;  // unset if the message has been handled

  // The client's side.
  Wait translate(const Incoming& message, std::string& out);
  Wait translate_query(const Incoming& message, std::string& out);
  Wait translate_parse(const Incoming& message, std::string& out);
  Wait translate_unnamed_parse(const Incoming& message, std::string_view query, std::string_view types,
                               std::string& out);
  Wait translate_use(const Incoming& message, std::string& out);
  Wait translate_close(const Incoming& message, std::string& out);
  Wait restore_unnamed(const Incoming& message, std::string& out);
  void close_copy(const std::string& name, std::string& out);
  void prepare_copy(const PreparedStatement& statement, std::string_view types, Request parse, std::string& out);
  Wait fail_request(const Incoming& message, const Refusal& error, std::string& out);
  Wait forward(const Incoming& message, std::string& out);
  Wait replace(const Incoming& message, size_t size, std::string_view replacement, std::string& out);
  Wait drop(const Incoming& message);
  void enqueue(Request request);
  void enqueue_barrier(Request request);
  void flush(std::string& out);

  // The server's side.
  ClientResult<bool> on_response(char type, std::string_view payload, std::string& to_client);
  ClientResult<bool> on_result(char type, std::string_view payload, std::string& to_client);
  bool on_error(std::string_view payload, std::string& to_client);
  bool on_command_complete(std::string_view tag, std::string& to_client);
  void on_ready(char status);
  bool on_check_response(char type, std::string_view payload);
  bool on_setting(std::string_view payload);
  void end_copy(bool has_failed);
  void undo(const Request& request);
  void pop();

  StatementStore& store_;
  Settings reported_, overrides_;
  std::unordered_map<std::string, PreparedStatement> statements_;  // by the client's name
  std::shared_ptr<const StatementDefinition> unnamed_;             // as confirmed by the server
  // The shape of the unnamed statement if the client has requested its description, and that of a restored copy.
  std::shared_ptr<StatementShape> unnamed_shape_, restored_shape_;
  // What the client's latest unnamed statement and its latest portal deallocate, if anything.
  std::optional<Deallocation> unnamed_deallocation_, portal_deallocation_;

  bool has_state_ = false;    // the last check has found session state, has failed or is in progress
  bool needs_check_ = false;  // that may have changed since
  // The last report had no settings, because they are too large or the session has state that no reset removes.
  bool cannot_move_ = false;

  ServerState* server_ = nullptr;
  std::deque<Request> requests_;
  size_t unconfirmed_changes_ = 0;
  bool must_wait_ = false;              // an unconfirmed change belongs to an earlier batch, or its effect is unknown
  bool is_flushed_ = true;              // the server will send the responses to all queued requests
  bool has_prepared_copy_ = false;      // for the message that is at the start of the input
  bool server_has_unnamed_ = false;     // the server's unnamed statement is the client's
  bool batch_defines_unnamed_ = false;  // since the last Sync
  bool in_transaction_ = false;         // including an implicit one that awaits Sync
  bool in_copy_ = false;                // the server reads the data of COPY FROM STDIN
  bool is_discarding_ = false;          // a request has failed, and the client has not sent Sync yet

  std::string input_;
  size_t input_at_ = 0;         // how much of input_ advance() has consumed
  size_t input_remaining_ = 0;  // bytes of the current message that are passed on or dropped as they arrive
  bool drops_input_ = false;
  std::string response_start_;     // of a message from the server that is incomplete
  size_t response_remaining_ = 0;  // like input_remaining_
  bool drops_response_ = false;
  std::string new_settings_;  // ParameterStatus messages that the client has yet to get
};

}  // namespace helium::proxy
