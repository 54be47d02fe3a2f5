#include "safekeeper/server/pg_server.h"

#include <fmt/format.h>

#include "common/auth/transport.h"
#include "common/base/cluster_identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"
#include "common/pg/constants.h"
#include "safekeeper/server/sessions.h"
#include "common/wire/pgwire.h"
#include "common/io/sandbox_port.h"

namespace helium::safekeeper {
namespace {

constexpr size_t kMaxConnections = 5000;
constexpr Timeout kStartupTimeout = std::chrono::seconds(10);
constexpr Timeout kSendTimeout = std::chrono::seconds(60);  // A client that reads nothing this long is disconnected.

constexpr std::string_view kNoSlotNeededHint =
    "A branch keeps its WAL for the retention period without a slot. Omit the slot name (primary_slot_name, --slot), or use a temporary slot.";

// Handles one connection's startup and commands. Streams are handled by sessions.h.
class Connection {
 public:
  Connection(Safekeeper& safekeeper, std::shared_ptr<walclient::PgSocket> socket,
             std::function<size_t()> free_connections)
      : safekeeper_(safekeeper), socket_(std::move(socket)), free_connections_(std::move(free_connections)) {}

  Status run() {
    HELIUM_TRY(auth::accept_client(socket_->channel(), kStartupTimeout));
    HELIUM_TRY(run_startup());
    const AccountScope scope(*account_);
    while (true) {
      HELIUM_ASSIGN(const auto message, socket_->receive(std::nullopt));
      switch (message->type) {
        case 'Q': HELIUM_TRY(on_query(message->payload)); break;
        case 'X': return {};
        case 'd':  // CopyData or CopyDone that arrives after a stream has ended is ignored.
        case 'c': break;
        default: return send_error("FATAL", "08P01", "the WAL service supports only the simple query protocol");
      }
    }
  }

 private:
  Status run_startup() {
    while (true) {
      HELIUM_ASSIGN(const ByteView body, socket_->receive_startup(kStartupTimeout));
      const auto packet = wire::parse_startup_packet(body);
      if (!packet) return send_error("FATAL", packet.error());
      switch (packet->kind) {
        case wire::StartupKind::kSslRequest:
        case wire::StartupKind::kGssEncRequest: HELIUM_TRY(socket_->send(as_bytes("N"))); continue;
        case wire::StartupKind::kCancelRequest: return fail(ErrorCode::kClosed, "cancel requests are not supported");
        case wire::StartupKind::kStartup: break;
      }
      HELIUM_TRY(read_parameters(packet->parameters));
      HELIUM_TRY(authenticate());
      HELIUM_TRY(reserve_connection());
      return send_ready();
    }
  }

  // Requests a cleartext password, which is the client's token.
  Result<std::string> request_token() {
    constexpr uint32_t kCleartextPassword = 3;
    if (!auth::is_enabled()) return "";
    HELIUM_TRY(socket_->send(wire::MessageWriter().begin('R').u32(kCleartextPassword).end().view()));
    HELIUM_ASSIGN(const auto message, socket_->receive(kStartupTimeout));
    const std::string_view text = message && message->type == 'p' ? as_text(message->payload) : "";
    return std::string(text.substr(0, text.find('\0')));
  }

  Status authenticate() {
    HELIUM_ASSIGN(const std::string token, request_token());
    Result<auth::Caller> caller = auth::authenticate(token, socket_->channel().peer());
    if (!caller) {
      log::info("could not authenticate a WAL service client", {{"error", caller.error()}});
      return send_error("FATAL", "28P01", caller.error().message, caller.error().hint);
    }
    caller_ = std::move(*caller);
    if (const std::optional<auth::Claims>& claims = caller_.claims) {
      if (claims->role == auth::Role::kCompute) owned_terms_ = wire::TermRange::of_start(claims->number);
      if (claims->role == auth::Role::kReplica && !timeline_id_) timeline_id_ = claims->timeline;
    }
    HELIUM_TRY(require_permission(auth::Action::kStreamWal));
    token_watch_.emplace(caller_, [this] { socket_->shutdown(); });
    socket_->set_payload_max(wire::kMaxAppendBytes + 17 * 1024 * 1024);
    return {};
  }

  // Pageservers and peers do not count, because the project's WAL could not be removed without them.
  Status reserve_connection() {
    account_ = TenantAccount::of(timeline_id_ ? timeline_id_->tenant : TenantId());
    if (caller_.claims && caller_.authorize(auth::Action::kFeedWal, timeline_id_)) return {};
    reservation_ = account_->reserve_connection(free_connections_());
    return reservation_ ? Status()
                        : send_error("FATAL", "53300", "the project has its full share of the safekeeper's connections",
                                     "Stop some of its endpoints or standbys.");
  }

  Status require_permission(auth::Action action) {
    const Status allowed = caller_.authorize(action, timeline_id_);
    return allowed ? Status() : send_error("FATAL", "42501", allowed.error().message, allowed.error().hint);
  }

  // Runs `read`, and closes the connection as soon as this safekeeper promises a term to a compute that started later
  // than the client. That promise revokes the client's token, so that a replaced compute cannot read its successor's
  // WAL.
  Status run_until_token_revoked(Timeline& timeline, const std::function<Status()>& read) {
    if (owned_terms_.is_all()) return read();
    const auto is_revoked = [&] { return timeline.current_term() >= owned_terms_.end; };
    const uint64_t listener = timeline.listeners().add([&] {
      if (is_revoked()) socket_->shutdown();
    });
    Status done = is_revoked()
                      ? send_error("FATAL", "42501", "permission denied: a newer compute has started on this timeline")
                      : read();
    timeline.listeners().remove(listener);
    return done;
  }

  Status read_parameters(const std::map<std::string, std::string>& parameters) {
    if (const auto name = parameters.find("application_name"); name != parameters.end())
      application_name_ = name->second;
    const auto parameter = [&](const char* key) {
      const auto found = parameters.find(key);
      return found == parameters.end() ? std::string() : found->second;
    };
    const ClusterIdentity client_cluster{parameter(kClusterIdName), decode_dir(parameter(kClusterDirName))};
    if (const Status same = check_same_cluster(own_cluster(), client_cluster, "this safekeeper"); !same) {
      return send_error("FATAL", same.error());
    }
    const auto options = parameters.find("options");
    if (options == parameters.end()) return {};
    const auto settings = wire::parse_options(options->second);
    if (const auto timeout = settings.find("wal_sender_timeout"); timeout != settings.end()) {
      const auto parsed = parse_duration(timeout->second);
      if (!parsed) {
        return send_error("FATAL", "22023",
                          fmt::format("invalid value for parameter \"wal_sender_timeout\": {}", parsed.error().message),
                          parsed.error().hint);
      }
      sender_timeout_ = *parsed;
    }
    const auto tenant = settings.find("tenant_id");
    const auto timeline = settings.find("timeline_id");
    if (tenant == settings.end() || timeline == settings.end()) return {};
    const auto tenant_id = parse_tenant_id(tenant->second);
    if (!tenant_id) return send_error("FATAL", tenant_id.error());
    const auto timeline_id = parse_timeline_id(timeline->second);
    if (!timeline_id) return send_error("FATAL", timeline_id.error());
    timeline_id_ = TenantTimelineId{*tenant_id, *timeline_id};
    return {};
  }

  Status send_ready() {
    const auto found = timeline();
    const uint32_t version = found ? (*found)->constants().pg_version : 15;
    wire::MessageWriter out;
    out.authentication_ok()
        .parameter_status("server_version", fmt::format("{}.0 (Helium)", version))
        .parameter_status("server_encoding", "SQL_ASCII")
        .parameter_status("client_encoding", "UTF8")
        .parameter_status("DateStyle", "ISO, MDY")
        .parameter_status("TimeZone", "UTC")
        .parameter_status("integer_datetimes", "on")
        .parameter_status("standard_conforming_strings", "on")
        .ready_for_query();
    return socket_->send(out.view());
  }

  Result<std::shared_ptr<Timeline>> timeline() const {
    if (!timeline_id_) {
      return fail(ErrorCode::kInvalid, "the connection does not specify a timeline",
                  "Add options='-c tenant_id=HEX -c timeline_id=HEX' to the connection string.");
    }
    return safekeeper_.timeline(*timeline_id_);
  }

  Status on_query(ByteView payload) {
    std::string_view text = as_text(payload);
    text = text.substr(0, text.find('\0'));
    Result<wire::WalCommand> command = wire::parse_wal_command(text);
    Status done = command ? std::visit([this](const auto& c) { return execute(c); }, *command)
                          : send_error("ERROR", "42601", command.error().message, command.error().hint);
    HELIUM_TRY(std::move(done));
    wire::MessageWriter out;
    return socket_->send(out.ready_for_query().view());
  }

  Status execute(const wire::IdentifySystem&) {
    const auto found = timeline();
    if (!found) return send_error("ERROR", found.error());
    wire::MessageWriter out;
    out.row_description({{"systemid", 25}, {"timeline", 23}, {"xlogpos", 25}, {"dbname", 25}})
        .data_row({std::to_string((*found)->constants().system_id), "1", to_string((*found)->view().commit_lsn),
                   std::nullopt})
        .command_complete("IDENTIFY_SYSTEM");
    return socket_->send(out.view());
  }

  Status execute(const wire::Show& show) {
    static const std::map<std::string, std::string, std::less<>> kSettings{
        {"wal_segment_size", "16MB"}, {"data_directory_mode", "0700"}, {"wal_block_size", "8192"},
        {"block_size", "8192"},       {"max_wal_senders", "5000"},     {"wal_level", "replica"},
        {"server_version_num", ""},   {"in_hot_standby", "off"},       {"server_encoding", "SQL_ASCII"},
        {"wal_sender_timeout", ""}};
    const auto setting = kSettings.find(show.name);
    if (setting == kSettings.end()) {
      return send_error("ERROR",
                        {ErrorCode::kNotFound, fmt::format("unrecognized configuration parameter \"{}\"", show.name)});
    }
    std::string value = setting->second;
    if (show.name == "server_version_num") {
      const auto found = timeline();
      if (!found) return send_error("ERROR", found.error());
      value = std::to_string((*found)->constants().pg_version * 10000);
    } else if (show.name == "wal_sender_timeout") {
      value = fmt::format("{}ms", sender_timeout_.count());
    }
    wire::MessageWriter out;
    return socket_->send(out.row_description({{show.name, 25}}).data_row({value}).command_complete("SHOW").view());
  }

  // TIMELINE_HISTORY always fails, because a branch has only PostgreSQL timeline 1. PostgreSQL has no history file for
  // that timeline either, so clients do not request it.
  Status execute(const wire::TimelineHistoryCommand& command) {
    return send_error(
        "ERROR", "58P01",
        fmt::format("could not open file \"pg_wal/{:08X}.history\": No such file or directory", command.pg_timeline),
        "A Helium branch always uses PostgreSQL timeline 1, which has no history file.");
  }

  Status execute(const wire::CreateReplicationSlot& command) {
    if (!command.temporary) {
      return send_error("ERROR", "0A000", "the WAL service does not support permanent replication slots",
                        kNoSlotNeededHint);
    }
    const auto found = timeline();
    if (!found) return send_error("ERROR", found.error());
    const Lsn restart = command.reserve_wal ? (*found)->view().commit_lsn : Lsn();
    if (!slots_.emplace(command.slot, restart).second) {
      return send_error("ERROR", "42710", fmt::format("replication slot \"{}\" already exists", command.slot));
    }
    wire::MessageWriter out;
    out.row_description({{"slot_name", 25}, {"consistent_point", 25}, {"snapshot_name", 25}, {"output_plugin", 25}})
        .data_row({command.slot, "0/0", std::nullopt, std::nullopt})
        .command_complete("CREATE_REPLICATION_SLOT");
    return socket_->send(out.view());
  }

  Status execute(const wire::ReadReplicationSlot& command) {
    wire::MessageWriter out;
    out.row_description({{"slot_type", 25}, {"restart_lsn", 25}, {"restart_tli", 20}});
    const auto slot = slots_.find(command.slot);
    if (slot == slots_.end()) {
      out.data_row({std::nullopt, std::nullopt, std::nullopt});  // PostgreSQL's response for a missing slot.
    } else if (!slot->second.is_valid()) {
      out.data_row({"physical", std::nullopt, std::nullopt});
    } else {
      out.data_row({"physical", to_string(slot->second), "1"});
    }
    return socket_->send(out.command_complete("READ_REPLICATION_SLOT").view());
  }

  Status execute(const wire::DropReplicationSlot& command) {
    if (slots_.erase(command.slot) == 0) return send_no_such_slot(command.slot);
    wire::MessageWriter out;
    return socket_->send(out.command_complete("DROP_REPLICATION_SLOT").view());
  }

  Status execute(const wire::BaseBackup&) {
    return send_error(
        "ERROR", "0A000", "the WAL service cannot take a base backup because it stores no data files",
        "Run pg_basebackup against an endpoint of the branch. A standby made from that backup can stream WAL from this server.");
  }

  Status execute(const wire::NoCommand& command) {
    return send_error(
        "ERROR", "0A000", fmt::format("cannot execute SQL commands in the WAL service: \"{}\"", command.text),
        "The supported commands are IDENTIFY_SYSTEM, SHOW, TIMELINE_HISTORY, START_REPLICATION, CREATE_REPLICATION_SLOT, READ_REPLICATION_SLOT, DROP_REPLICATION_SLOT, START_WAL_PUSH, START_WAL_FEED and READ_WAL.");
  }

  Status execute(const wire::StartReplication& command) {
    if (command.pg_timeline != 1) {
      return send_error(
          "ERROR", "XX000", fmt::format("requested timeline {} is not in this server's history", command.pg_timeline),
          "A Helium branch always uses PostgreSQL timeline 1. A standby that was promoted can no longer stream from it.");
    }
    if (!command.slot.empty() && !slots_.contains(command.slot)) return send_no_such_slot(command.slot);
    return stream_wal(command.start, FeedKind::kReplication);
  }
  Status execute(const wire::StartWalFeed& command) {
    HELIUM_TRY(require_permission(auth::Action::kFeedWal));
    return stream_wal(command.start, FeedKind::kFeed);
  }

  Status stream_wal(Lsn start, FeedKind kind) {
    const auto found = timeline();
    if (!found) return send_error("ERROR", found.error());
    // Tools such as pg_receivewal always start at a segment boundary, so let them read the timeline's first segment
    // from its start. Before the timeline's first LSN, it holds only page headers and zeros.
    const Lsn first = (*found)->view().start_lsn;
    const Lsn lowest = kind == FeedKind::kFeed ? first : pg::wal_segment_start(pg::wal_segment_number(first));
    if (start < lowest) {
      return send_error(
          "ERROR", {ErrorCode::kLsnTooOld, fmt::format("requested WAL at {} is not available: timeline {} starts at {}",
                                                       to_string(start), to_string(*timeline_id_), to_string(first))});
    }
    const FeedOptions options{
        .start = start, .kind = kind, .reader_name = application_name_, .sender_timeout = sender_timeout_};
    return run_until_token_revoked(**found, [&] { return run_feed(*socket_, **found, options); });
  }

  Status execute(const wire::StartWalPush&) {
    HELIUM_TRY(require_permission(auth::Action::kWriteWal));
    const auto found = timeline();
    if (!found) return send_error("ERROR", found.error());
    return run_push(socket_, **found, owned_terms_, safekeeper_.lag_limit_bytes());
  }

  Status execute(const wire::ReadWal& command) {
    HELIUM_TRY(require_permission(auth::Action::kReadTail));
    if (const Status is_owned = owned_terms_.check(command.term); !is_owned)
      return send_error("ERROR", is_owned.error());
    const auto found = timeline();
    if (!found) return send_error("ERROR", found.error());
    if (command.start < (*found)->view().start_lsn || command.start > command.end) {
      return send_error("ERROR",
                        {ErrorCode::kLsnTooOld, fmt::format("requested WAL from {} to {} is not available",
                                                            to_string(command.start), to_string(command.end))});
    }
    if (const Status allowed = (*found)->acceptor().check_uncommitted_read(command.term, command.end); !allowed) {
      return send_error("ERROR", allowed.error());
    }
    return run_read(*socket_, **found, command);
  }

  Status send_no_such_slot(const std::string& slot) {
    return send_error("ERROR", "42704", fmt::format("replication slot \"{}\" does not exist", slot), kNoSlotNeededHint);
  }

  Status send_error(std::string_view severity, const Error& error) {
    return send_error(severity, sqlstate(error.code), error.message, error.hint);
  }
  // FATAL ends the connection, ERROR only the command.
  Status send_error(std::string_view severity, std::string_view sqlstate, const std::string& message,
                    std::string_view hint = {}) {
    wire::MessageWriter out;
    HELIUM_TRY(socket_->send(out.error_response(severity, sqlstate, message, hint).view()));
    if (severity != "FATAL") {
      slots_.clear();  // A stock server also drops temporary slots on an error.
      return {};
    }
    socket_->close_gracefully();
    return fail(ErrorCode::kClosed, message);
  }

  Safekeeper& safekeeper_;
  const std::shared_ptr<walclient::PgSocket> socket_;
  const std::function<size_t()> free_connections_;
  std::shared_ptr<TenantAccount> account_;
  std::shared_ptr<void> reservation_;
  auth::Caller caller_;
  wire::TermRange owned_terms_;
  std::optional<auth::TokenWatch> token_watch_;
  std::string application_name_ = "unnamed";
  std::optional<TenantTimelineId> timeline_id_;
  ReplyTimer::Milliseconds sender_timeout_ = ReplyTimer::kDefaultTimeout;
  std::map<std::string, Lsn> slots_;  // This connection's temporary slots, with their restart LSN if WAL was reserved.
};

}  // namespace

const char* sqlstate(ErrorCode code) {
  switch (code) {
    case ErrorCode::kNotFound: return "42704";   // undefined_object
    case ErrorCode::kLsnTooOld: return "58P01";  // undefined_file
    case ErrorCode::kNoSpace: return "53100";    // disk_full
    case ErrorCode::kCorrupt: return "XX001";    // data_corrupted
    case ErrorCode::kClosed:
    case ErrorCode::kCanceled: return "57P01";  // admin_shutdown
    case ErrorCode::kFenced:
    case ErrorCode::kLsnInFuture: return "55000";  // object_not_in_prerequisite_state
    default: return "08P01";                       // protocol_violation
  }
}

PgServer::~PgServer() { stop(); }

Status PgServer::start(const HostPort& address) {
  HELIUM_ASSIGN(listener_, tcp_listen(address));
  port_ = local_port(listener_);
  sandbox_listener_ = listen_for_sandboxes(address);
  accept_thread_ = std::thread([this] { accept_loop(); });
  return {};
}

void PgServer::accept_loop() {
  AcceptBackoff backoff;
  while (true) {
    pid_t sandbox = 0;
    Result<Fd> accepted = accept_tcp_or_sandbox(listener_, sandbox_listener_, sandbox);
    if (!accepted && accepted.error().code != ErrorCode::kClosed) backoff.failed("WAL service", accepted.error());
    const MutexLock lock(mutex_);
    if (stopping_) return;
    if (!accepted) continue;
    backoff.succeeded("WAL service");
    set_send_timeout(*accepted, kSendTimeout);
    enable_keepalive(*accepted, kSendTimeout);
    if (connections_.size() >= kMaxConnections) {
      log::warn("connection refused: too many connections", {{"connections", connections_.size()}});
      continue;
    }
    if (std::ranges::count(sandboxes_, sandbox, [](const auto& each) { return each.second; }) >=
        kConnectionsPerSandboxMax)
      continue;
    const uint64_t connection_id = next_connection_id_++;
    auto socket = std::make_shared<walclient::PgSocket>(std::move(*accepted), wire::kMaxStartupPacket);
    auto thread = start_thread([this, connection_id, socket]() mutable { serve(connection_id, std::move(socket)); });
    if (!thread) {
      log::warn("connection refused", {{"port", "WAL service"}, {"error", thread.error()}});
      continue;
    }
    connections_[connection_id] = std::move(socket);
    if (sandbox != 0) sandboxes_[connection_id] = sandbox;
    thread->detach();
  }
}

void PgServer::serve(uint64_t connection_id, std::shared_ptr<walclient::PgSocket> socket) {
  safekeeper_.metrics().add_connection(1);
  const auto free_connections = [this] {
    const MutexLock lock(mutex_);
    return kMaxConnections - connections_.size();
  };
  const Status ended = Connection(safekeeper_, std::move(socket), free_connections).run();
  if (!ended && ended.error().code != ErrorCode::kClosed) {
    log::info("connection ended", {{"error", ended.error()}});
  }
  safekeeper_.metrics().add_connection(-1);
  const MutexLock lock(mutex_);
  connections_.erase(connection_id);
  sandboxes_.erase(connection_id);
  connection_closed_.notify_all();
}

void PgServer::stop() {
  MutexLock lock(mutex_);
  if (stopping_) return;
  stopping_ = true;
  if (listener_) shutdown_socket(listener_);
  for (const auto& [connection_id, socket] : connections_) socket->shutdown();
  connection_closed_.wait(lock, [this]() REQUIRES(mutex_) { return connections_.empty(); });
  lock.unlock();
  if (accept_thread_.joinable()) accept_thread_.join();
  sandbox_listener_.reset();
}

}  // namespace helium::safekeeper
