#include "proxy/pool/conversation.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/wire/proxy_link.h"
#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

constexpr size_t kHeaderBytes = wire::kMessageHeaderSize;
constexpr size_t kNamesBytesMax = 64 << 10;         // how far the names at the start of a message are searched
constexpr size_t kDeallocationBytesMax = 200;       // a longer Query is not examined
constexpr size_t kSmallUnnamedBytes = 16 << 10;     // a smaller unnamed statement does not count against the store,
constexpr size_t kShortPipeline = 16;               // unless this many requests are queued
constexpr size_t kExaminedResponseBytes = 1 << 20;  // a larger message from the server is passed on unread
constexpr size_t kRequestsMax = 1024;               // a further message waits until the server has responded to some
// The server does not know a client's statement by its name, so DEALLOCATE is replaced by this command. It does
// nothing, and like DEALLOCATE it takes no snapshot and fails only in a failed transaction.
constexpr std::string_view kInsteadOfDeallocate = "UNLISTEN helium_deallocate";

// Returns a row if the session has state that cannot move to another backend. It runs under the client's settings, so
// all names are qualified. 2615 is the OID of pg_namespace.
constexpr std::string_view kStateCheck =
    "SELECT WHERE EXISTS (SELECT FROM pg_catalog.pg_listening_channels())"
    " OR EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE is_holdable)"
    " OR EXISTS (SELECT FROM pg_catalog.pg_prepared_statements WHERE from_sql)"
    " OR EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid OPERATOR(pg_catalog.=) 2615::pg_catalog.oid"
    " AND refobjid OPERATOR(pg_catalog.=) pg_catalog.pg_my_temp_schema())"
    " OR EXISTS (SELECT FROM pg_catalog.pg_locks WHERE locktype OPERATOR(pg_catalog.=) 'advisory'"
    " AND pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid())";

std::string encode_error(const Refusal& error) {
  std::string fields;
  const auto add = [&fields](char code, std::string_view value) {
    if (!value.empty()) fields.append(1, code).append(value).append(kZeroByte);
  };
  add('S', "ERROR");
  add('V', "ERROR");
  add('C', error.sqlstate);
  add('M', error.message);
  add('H', error.hint);
  add('R', error.routine);
  std::string message;
  append_message(message, 'E', {fields, kZeroByte});
  return message;
}

// The error of PostgreSQL's plancache.c. Drivers recognize it by its routine, and prepare the statement again.
Refusal result_type_has_changed() {
  return {kFeatureNotSupported, "cached plan must not change result type", "", "", "RevalidateCachedQuery"};
}

// PostgreSQL ignores the end of a long name.
std::string statement_key(std::string_view name) { return std::string(name.substr(0, wire::kSqlNameBytes)); }

// Returns the types of the responses to a request of the extended protocol: all of them, and those that end it.
std::pair<std::string_view, std::string_view> responses_to(char request) {
  switch (request) {
    case 'P': return {"1", "1"};
    case 'B': return {"2", "2"};
    case 'C': return {"3", "3"};
    case 'D': return {"tTn", "Tn"};
    case 'E': return {"DCIsGHdc", "CIs"};
    default: return {};
  }
}

std::unexpected<Refusal> unexpected_response() {
  return refuse(kProtocolViolation, "the pool received an unexpected message from the endpoint's PostgreSQL server");
}

}  // namespace

void Conversation::attach(ServerState& server, bool is_same_session) {
  server_ = &server;
  batch_defines_unnamed_ = false;
  if (is_same_session) return;
  server_has_unnamed_ = false;
  for (const auto& [name, value] : server.reported) {
    if (const auto known = reported_.find(name); known == reported_.end() || known->second != value)
      append_message(new_settings_, 'S', {name, kZeroByte, value, kZeroByte});
  }
  if (!new_settings_.empty()) reported_ = server.reported;
}

bool Conversation::is_idle() const {
  return requests_.empty() && !in_transaction_ && !is_discarding_ && input_remaining_ == 0 &&
         input_.size() < kHeaderBytes && response_start_.empty() && response_remaining_ == 0;
}

std::string Conversation::begin_check() {
  std::string query;
  if (!std::exchange(needs_check_, false)) return query;
  has_state_ = true;
  server_has_unnamed_ = batch_defines_unnamed_ = false;  // a Query drops the unnamed statement
  enqueue({.type = 'Q', .effect = Effect::kChecksState});
  append_message(query, 'Q', {kStateCheck, kZeroByte});
  return query;
}

void Conversation::detach() {
  // Each Parse that fails because its name is in use leaves a copy on the server.
  constexpr size_t kUnusedCopiesMax = 4000;
  if (!is_idle() || server_->statements.size() > statements_.size() + kUnusedCopiesMax) server_->is_reusable = false;
  server_ = nullptr;
}

void Conversation::reject(const Refusal& refusal, std::string& to_client) {
  to_client += encode_error(refusal);
  if (input_[0] == 'Q' || input_[0] == 'F')
    append_message(to_client, 'Z', {"I"});
  else
    is_discarding_ = true;
  input_remaining_ = kHeaderBytes + payload_size_of(input_);
  drops_input_ = true;
}

// ---- The client's side

ClientResult<Conversation::Needs> Conversation::advance(std::string& out) {
  Wait wait;
  while (!wait) {
    const std::string_view part = std::string_view(input_).substr(input_at_, input_remaining_);
    if (!drops_input_) out += part;
    input_at_ += part.size();
    input_remaining_ -= part.size();

    const std::string_view rest = std::string_view(input_).substr(input_at_);
    if (rest.size() < kHeaderBytes) break;
    const size_t size = payload_size_of(rest);
    if (size > (1 << 30)) return refuse(kProtocolViolation, "invalid message length");
    wait = translate({rest[0], size, rest.substr(kHeaderBytes, size)}, out);
    if (!wait) has_prepared_copy_ = false;
  }
  input_.erase(0, std::exchange(input_at_, 0));
  if (input_.empty() && input_.capacity() > 1024) input_.shrink_to_fit();

  if (wait == Needs::kResponses && in_copy_ && std::ranges::count(requests_, 'c', &Request::type) == 0)
    return refuse(kProtocolViolation, "unexpected message during COPY FROM STDIN");
  // PostgreSQL holds its responses back until Sync or Flush, and a client need not send either after Close.
  const bool only_closes_remain = !in_transaction_ && input_remaining_ == 0 &&
                                  std::ranges::all_of(requests_, [](const Request& r) { return r.type == 'C'; });
  if (server_ != nullptr && (wait == Needs::kResponses || only_closes_remain)) flush(out);
  return wait.value_or(Needs::kInput);
}

Conversation::Wait Conversation::translate(const Incoming& message, std::string& out) {
  const char type = message.type;
  if (type == 'X') return Needs::kNothing;
  if (requests_.size() >= kRequestsMax) return Needs::kResponses;
  if (type == 'S') {
    is_discarding_ = batch_defines_unnamed_ = false;
    if (server_ == nullptr) {
      append_message(out, 'Z', {"I"});
      return drop(message);
    }
    must_wait_ = unconfirmed_changes_ > 0;
    // During COPY FROM STDIN the server ignores Sync, so a flood of them must not be queued.
    if (!in_copy_ || requests_.size() != 2 || requests_.back().type != 'S') enqueue({.type = 'S'});
    return forward(message, out);
  }
  if (is_discarding_) return drop(message);
  if (type == 'd' || type == 'c' || type == 'f' || type == 'H') {
    // Outside a COPY, PostgreSQL ignores CopyData, CopyDone and CopyFail. They follow a COPY that has failed.
    if (requests_.empty()) return drop(message);
    if (type == 'c' || type == 'f') enqueue({.type = 'c'});
    return forward(message, out);
  }
  if (server_ == nullptr) return Needs::kServer;

  if (type == 'Q') return translate_query(message, out);
  if (type == 'P') return translate_parse(message, out);
  if (type == 'B' || type == 'D') return translate_use(message, out);
  if (type == 'C') return translate_close(message, out);
  if (type == 'E' && portal_deallocation_) {
    std::string name = std::exchange(portal_deallocation_, std::nullopt)->name;
    enqueue_barrier({.type = 'E', .effect = name.empty() ? Effect::kNone : Effect::kDeallocates, .name = name});
  } else {
    enqueue({.type = type});
  }
  return forward(message, out);
}

// Any Query is a barrier, because it drops the unnamed statement and may contain DEALLOCATE ALL.
Conversation::Wait Conversation::translate_query(const Incoming& message, std::string& out) {
  std::optional<Deallocation> deallocation;
  if (message.size <= kDeallocationBytesMax) {
    if (!message.is_complete()) return Needs::kInput;
    deallocation = parse_deallocation(FieldReader(message.payload).text());
  }
  if (deallocation && must_wait_) return Needs::kResponses;
  if (!deallocation || !statements_.contains(deallocation->name)) {
    enqueue_barrier({.type = 'Q'});
    return forward(message, out);
  }
  close_copy(deallocation->name, out);
  enqueue_barrier({.type = 'Q', .effect = Effect::kDeallocates, .name = deallocation->name});
  append_message(out, 'Q', {kInsteadOfDeallocate, kZeroByte});
  return drop(message);
}

Conversation::Wait Conversation::translate_parse(const Incoming& message, std::string& out) {
  const bool is_too_large = message.size > kStatementBytesMax;
  if (is_too_large ? message.payload.empty() : !message.is_complete()) return Needs::kInput;
  FieldReader fields(message.payload);
  const std::string name = statement_key(fields.text());
  const std::string_view query = fields.text(), types = fields.rest();
  if (name.empty()) return translate_unnamed_parse(message, query, types, out);
  if (is_too_large) {
    return fail_request(
        message,
        {kProgramLimitExceeded,
         fmt::format("a named statement of a pooled client may have at most {} bytes", kStatementBytesMax),
         "Use an unnamed statement, or a connection without -pooler."},
        out);
  }
  if (fields.is_truncated()) return fail_request(message, {kProtocolViolation, "invalid string in message", ""}, out);
  if (must_wait_) return Needs::kResponses;

  const std::optional<PreparedStatement> statement = store_.add(query, types);
  if (!statement) {
    return fail_request(
        message,
        {kProgramLimitExceeded, "the pool has no memory left for the prepared statements of this endpoint",
         "Close the statements that are no longer needed."},
        out);
  }
  // A client's Parse always reaches PostgreSQL, so that the client gets any error and the current description.
  if (statements_.try_emplace(name, *statement).second) {
    prepare_copy(*statement, types, {.type = 'P', .effect = Effect::kDefines, .name = name}, out);
    return drop(message);
  }
  prepare_copy(*statement, types, {.type = 'P', .is_hidden = true}, out);
  return fail_request(message, {"42P05", fmt::format("prepared statement \"{}\" already exists", name), ""}, out);
}

// The unnamed statement keeps its name. Its definition is saved for a client that binds it in a later transaction.
Conversation::Wait Conversation::translate_unnamed_parse(const Incoming& message, std::string_view query,
                                                         std::string_view types, std::string& out) {
  std::optional<Deallocation> deallocation = parse_deallocation(query);
  if (deallocation && must_wait_) return Needs::kResponses;
  const bool is_replaced =
      deallocation && message.size <= kDeallocationBytesMax && statements_.contains(deallocation->name);
  if (deallocation && !is_replaced) deallocation->name.clear();
  if (is_replaced) close_copy(deallocation->name, out);
  unnamed_deallocation_ = std::move(deallocation);
  if (is_replaced) query = kInsteadOfDeallocate;

  Request request{.type = 'P', .effect = Effect::kDefinesUnnamed, .is_change = !server_has_unnamed_ && unnamed_};
  if (message.size <= kSmallUnnamedBytes && requests_.size() < kShortPipeline) {
    request.statement.definition =
        std::make_shared<const StatementDefinition>(StatementDefinition{"", std::string(query), std::string(types)});
  } else if (message.size <= kStatementBytesMax) {
    request.statement.definition = store_.add(query, types).value_or(PreparedStatement()).definition;
  }
  enqueue(std::move(request));
  batch_defines_unnamed_ = true;
  if (!is_replaced) return forward(message, out);
  append_message(out, 'P', {kZeroByte, query, kZeroByte, types});
  return drop(message);
}

// Translates Bind or Describe.
Conversation::Wait Conversation::translate_use(const Incoming& message, std::string& out) {
  const bool is_bind = message.type == 'B';
  FieldReader fields(message.payload.substr(0, kNamesBytesMax));
  const std::string_view prefix = is_bind ? fields.text() : fields.bytes(1);  // the portal, or what is described
  const size_t name_at = prefix.size() + is_bind;
  const std::string_view name = fields.text();
  if (fields.is_truncated() && !message.is_complete() && message.payload.size() < kNamesBytesMax) return Needs::kInput;

  const bool names_statement = !fields.is_truncated() && (is_bind || prefix == "S");
  if (names_statement && name.empty()) {
    if (!server_has_unnamed_ && !batch_defines_unnamed_ && unnamed_) return restore_unnamed(message, out);
    if (!is_bind) {
      enqueue({.type = 'D',
               .effect = Effect::kDescribesUnnamed,
               .statement = {nullptr, std::make_shared<StatementShape>()}});
      return forward(message, out);
    }
  } else if (names_statement && must_wait_) {
    return Needs::kResponses;
  }
  const auto found = names_statement ? statements_.find(statement_key(name)) : statements_.end();
  if (found == statements_.end()) {
    if (is_bind) portal_deallocation_ = name.empty() ? unnamed_deallocation_ : std::nullopt;
    enqueue({.type = message.type});
    return forward(message, out);
  }

  const PreparedStatement& statement = found->second;
  const std::string& server_name = statement.definition->server_name;
  const auto copy = server_->statements.find(server_name);
  if (copy == server_->statements.end() || !copy->second->matches(*statement.shape)) {
    if (unconfirmed_changes_ > 0) return Needs::kResponses;  // one of the shapes may not be known yet
    if (has_prepared_copy_) return fail_request(message, result_type_has_changed(), out);
    // Declare the parameter types that PostgreSQL inferred the first time, because the client may rely on them.
    const bool is_known = statement.shape->is_known;
    prepare_copy({statement.definition, is_known ? std::make_shared<StatementShape>() : statement.shape},
                 is_known ? statement.shape->types : statement.definition->types, {.type = 'P', .is_hidden = true},
                 out);
    has_prepared_copy_ = true;
    return Needs::kResponses;
  }
  if (is_bind)
    portal_deallocation_ =
        parse_deallocation(statement.definition->query) ? std::optional(Deallocation()) : std::nullopt;
  enqueue({.type = message.type, .effect = Effect::kUsesCopy, .statement = {statement.definition, nullptr}});
  return replace(message, name_at + name.size(), std::string(message.payload.substr(0, name_at)) + server_name, out);
}

// Parses the client's unnamed statement on a server that does not have it, and then translates `message`.
Conversation::Wait Conversation::restore_unnamed(const Incoming& message, std::string& out) {
  if (unconfirmed_changes_ > 0) return Needs::kResponses;
  if (has_prepared_copy_) {
    if (unnamed_shape_ && !unnamed_shape_->matches(*restored_shape_))
      return fail_request(message, result_type_has_changed(), out);
    server_has_unnamed_ = true;
    return translate_use(message, out);
  }
  append_message(out, 'P',
                 {kZeroByte, unnamed_->query, kZeroByte, unnamed_shape_ ? unnamed_shape_->types : unnamed_->types});
  append_message(out, 'D', {"S", kZeroByte});
  restored_shape_ = std::make_shared<StatementShape>();
  enqueue({.type = 'P', .is_hidden = true});
  enqueue({.type = 'D',
           .effect = Effect::kDescribesCopy,
           .is_hidden = true,
           .is_change = true,
           .statement = {unnamed_, restored_shape_}});
  has_prepared_copy_ = true;
  return Needs::kResponses;
}

Conversation::Wait Conversation::translate_close(const Incoming& message, std::string& out) {
  if (!message.is_complete() && message.size <= kNamesBytesMax) return Needs::kInput;
  FieldReader fields(message.payload);
  const bool is_statement = fields.bytes(1) == "S";
  const std::string name = statement_key(fields.text());
  Request request{.type = 'C'};
  if (is_statement && !fields.is_truncated()) {
    if (must_wait_) return Needs::kResponses;
    if (name.empty()) {
      request = {.type = 'C', .effect = Effect::kDefinesUnnamed, .is_change = true};
      batch_defines_unnamed_ = true;
    } else if (auto node = statements_.extract(name)) {
      const std::string& server_name = node.mapped().definition->server_name;
      server_->statements.erase(server_name);
      append_message(out, 'C', {"S", server_name, kZeroByte});
      enqueue({.type = 'C', .effect = Effect::kCloses, .is_change = true, .name = name, .statement = node.mapped()});
      return drop(message);
    } else {
      server_->statements.erase(name);  // it may be the server's name for a statement of other clients
    }
  }
  enqueue(std::move(request));
  return forward(message, out);
}

// Removes the server's copy of a statement that the client is about to deallocate. If that fails, the copy is prepared
// again when it is needed.
void Conversation::close_copy(const std::string& name, std::string& out) {
  const std::string& server_name = statements_.at(name).definition->server_name;
  server_->statements.erase(server_name);
  append_message(out, 'C', {"S", server_name, kZeroByte});
  enqueue({.type = 'C', .is_hidden = true});
}

// Replaces any copy of the statement on the server by a new one, and requests its shape.
void Conversation::prepare_copy(const PreparedStatement& statement, std::string_view types, Request parse,
                                std::string& out) {
  const std::string& name = statement.definition->server_name;
  append_message(out, 'C', {"S", name, kZeroByte});
  append_message(out, 'P', {name, kZeroByte, statement.definition->query, kZeroByte, types});
  append_message(out, 'D', {"S", name, kZeroByte});
  enqueue({.type = 'C', .is_hidden = true});
  enqueue(std::move(parse));
  enqueue(
      {.type = 'D', .effect = Effect::kDescribesCopy, .is_hidden = true, .is_change = true, .statement = statement});
  server_->statements[name] = statement.shape;
}

// Makes the server fail in place of `message`, so that it aborts the transaction and skips the rest of the batch.
Conversation::Wait Conversation::fail_request(const Incoming& message, const Refusal& error, std::string& out) {
  append_message(out, 'D', {"Shelium: the pool has refused a request", kZeroByte});
  enqueue({.type = 'D', .effect = Effect::kFails, .is_hidden = true, .name = encode_error(error)});
  return drop(message);
}

Conversation::Wait Conversation::forward(const Incoming& message, std::string& out) {
  return replace(message, 0, {}, out);
}

// Forwards the message with `replacement` in place of the first `size` bytes of its payload.
Conversation::Wait Conversation::replace(const Incoming& message, size_t size, std::string_view replacement,
                                         std::string& out) {
  append_message_header(out, message.type, message.size - size + replacement.size());
  out += replacement;
  input_at_ += kHeaderBytes + size;
  input_remaining_ = message.size - size;
  drops_input_ = false;
  return std::nullopt;
}

Conversation::Wait Conversation::drop(const Incoming& message) {
  input_remaining_ = kHeaderBytes + message.size;
  drops_input_ = true;
  return std::nullopt;
}

void Conversation::enqueue(Request request) {
  unconfirmed_changes_ += request.is_change;
  is_flushed_ = request.type == 'S';
  requests_.push_back(std::move(request));
}

// Queues a request whose effect on statements is known only from its response.
void Conversation::enqueue_barrier(Request request) {
  request.is_change = must_wait_ = true;
  enqueue(std::move(request));
}

void Conversation::flush(std::string& out) {
  if (!requests_.empty() && !std::exchange(is_flushed_, true)) append_message(out, 'H');
}

// ---- The server's side

ClientResult<void> Conversation::from_server(std::string_view bytes, std::string& to_client) {
  if (!new_settings_.empty()) to_client += std::exchange(new_settings_, {});
  std::string joined;
  if (!response_start_.empty()) bytes = joined = std::move(response_start_.append(bytes));
  response_start_.clear();
  while (true) {
    const std::string_view part = bytes.substr(0, response_remaining_);
    if (!drops_response_) to_client += part;
    bytes.remove_prefix(part.size());
    response_remaining_ -= part.size();

    if (bytes.size() < kHeaderBytes) break;
    const char type = bytes[0];
    const size_t size = payload_size_of(bytes);
    const bool is_examined = type != 'D' && type != 'd' && size <= kExaminedResponseBytes;
    if (is_examined && bytes.size() < kHeaderBytes + size) break;
    HELIUM_ASSIGN(const bool is_visible,
                  on_response(type, is_examined ? bytes.substr(kHeaderBytes, size) : "", to_client));
    drops_response_ = !is_visible;
    response_remaining_ = kHeaderBytes + size;
  }
  response_start_ = bytes;
  return {};
}

// Returns whether the client gets the message.
ClientResult<bool> Conversation::on_response(char type, std::string_view payload, std::string& to_client) {
  if (is_idle() && !is_pinned()) {
    // This is probably the notice of a shutdown, which does not concern a client between two transactions.
    server_->is_reusable = false;
    return false;
  }
  if (type == 'S') return on_setting(payload);
  if (type == 'A') return true;
  if (!requests_.empty() && requests_.front().effect == Effect::kChecksState) return on_check_response(type, payload);
  if (type == 'N') return requests_.empty() || !requests_.front().is_hidden;
  if (type == 'E') return on_error(payload, to_client);
  if (type != 'Z') return on_result(type, payload, to_client);
  if (payload.size() != 1) return unexpected_response();
  on_ready(payload[0]);
  return true;
}

ClientResult<bool> Conversation::on_result(char type, std::string_view payload, std::string& to_client) {
  if (requests_.empty()) return unexpected_response();
  Request& request = requests_.front();
  const auto [possible, final] = responses_to(request.type);
  if (request.effect == Effect::kFails || (request.type != 'Q' && request.type != 'F' && !possible.contains(type)))
    return unexpected_response();
  request.has_response = true;
  if (request.type != 'C') in_transaction_ = true;
  if (type == 'G') in_copy_ = true;
  if (request.effect == Effect::kDescribesCopy || request.effect == Effect::kDescribesUnnamed) {
    if (type == 't')
      request.statement.shape->types = payload;
    else
      request.statement.shape->set_columns(payload);
    if (request.effect == Effect::kDescribesUnnamed && type != 't') unnamed_shape_ = request.statement.shape;
  } else if (request.effect == Effect::kDefinesUnnamed) {
    unnamed_ = request.statement.definition;
    unnamed_shape_.reset();
    server_has_unnamed_ = true;
  }
  const bool is_visible =
      type == 'C' ? on_command_complete(FieldReader(payload).text(), to_client) : !request.is_hidden;
  if (final.contains(type)) pop();
  return is_visible;
}

// After an error, such as a timeout, the client stays pinned until it causes another check.
bool Conversation::on_check_response(char type, std::string_view payload) {
  Request& check = requests_.front();
  if (type == 'Z' && !check.has_response) {
    on_ready('I');  // it belongs to a Sync that end_copy() has removed
    return true;
  }
  if (type != 'N') check.has_response = true;
  if (type == 'C') has_state_ = FieldReader(payload).text() != "SELECT 0";
  if (type == 'Z') pop();
  return type == 'E' && error_field(payload, 'V') == "FATAL";
}

bool Conversation::on_command_complete(std::string_view tag, std::string& to_client) {
  if (in_copy_) end_copy(false);
  if (tag == "DEALLOCATE ALL" || tag == "DISCARD ALL") {
    statements_.clear();
    server_->statements.clear();
  } else if (tag == "UNLISTEN" && requests_.front().effect == Effect::kDeallocates) {
    statements_.erase(requests_.front().name);
    append_message(to_client, 'C', {"DEALLOCATE", kZeroByte});
    return false;
  }
  return true;
}

bool Conversation::on_error(std::string_view payload, std::string& to_client) {
  constexpr std::string_view kUndefinedStatement = "26000";
  if (in_copy_) end_copy(true);
  if (requests_.empty()) return true;
  Request& failed = requests_.front();
  failed.has_response = true;
  if (responses_to(failed.type).first.empty()) return true;  // ReadyForQuery ends the request

  const bool is_missing = error_field(payload, 'C') == kUndefinedStatement;
  const bool is_replaced = failed.effect == Effect::kFails && is_missing;
  if (is_replaced) to_client += failed.name;
  // A function has deallocated the server's copy. The client's next attempt prepares it again.
  if (failed.effect == Effect::kUsesCopy && is_missing)
    server_->statements.erase(failed.statement.definition->server_name);
  if (failed.effect == Effect::kDefinesUnnamed) unnamed_.reset();

  const auto sync = std::ranges::find(requests_, 'S', &Request::type);
  is_discarding_ = sync == requests_.end();
  for (auto skipped = sync; skipped != requests_.begin();) undo(*--skipped);
  while (!requests_.empty() && requests_.front().type != 'S') pop();
  in_transaction_ = true;
  return !is_replaced;
}

void Conversation::undo(const Request& request) {
  if (request.effect == Effect::kDefines) statements_.erase(request.name);
  if (request.effect == Effect::kCloses) statements_[request.name] = request.statement;
  if (request.effect == Effect::kDescribesCopy) server_->statements.erase(request.statement.definition->server_name);
}

// Removes the Syncs that PostgreSQL has ignored during COPY FROM STDIN, and the CopyDone. If the COPY has failed,
// PostgreSQL may not have read the Syncs yet, and will then respond to them. The responses do not show which is the
// case, so no other client may get this connection.
void Conversation::end_copy(bool has_failed) {
  in_copy_ = false;
  auto end = std::find_if(requests_.begin() + 1, requests_.end(), [](const Request& r) { return r.type != 'S'; });
  if (has_failed && end != requests_.begin() + 1) server_->is_reusable = false;
  if (end != requests_.end() && end->type == 'c') ++end;
  requests_.erase(requests_.begin() + 1, end);
}

void Conversation::on_ready(char status) {
  in_transaction_ = status != 'I';
  in_copy_ = false;
  const char type = requests_.empty() ? '\0' : requests_.front().type;
  if (type != 'S' && !((type == 'Q' || type == 'F') && requests_.front().has_response)) {
    // This is the response to a Sync that end_copy() has removed.
    is_discarding_ = server_->is_reusable = false;
    return;
  }
  if (type == 'Q') unnamed_.reset();
  pop();
}

bool Conversation::on_setting(std::string_view payload) {
  const auto [name, value] = parse_parameter_status(payload);
  if (name != kSessionReportName) {
    server_->record_setting(name, value);
    reported_ = server_->reported;
    return true;
  }
  server_->must_reset_shared = true;
  SessionReport report = parse_session_report(value);
  if (report.may_have_added_state || (report.may_have_removed_state && has_state_)) needs_check_ = true;
  cannot_move_ = !report.settings;
  if (report.settings) overrides_ = std::move(*report.settings);
  if (report.has_lasting_state) server_->is_reusable = false;
  return false;
}

// Removes the first request, and any CopyDone after it, which PostgreSQL ignores outside a COPY.
void Conversation::pop() {
  do {
    unconfirmed_changes_ -= requests_.front().is_change;
    requests_.pop_front();
  } while (!requests_.empty() && requests_.front().type == 'c');
  if (unconfirmed_changes_ == 0) must_wait_ = false;
}

}  // namespace helium::proxy
