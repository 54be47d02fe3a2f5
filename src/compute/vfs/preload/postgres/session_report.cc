// Reports the session state of a pooled connection to the proxy, so that the pool never drops it unnoticed. The
// protocol shows neither what a function does, nor most settings.
//
// The report is a ParameterStatus message before ReadyForQuery, outside a transaction. It is sent only if the session
// has run something that can change it: a utility command, or a function that is not built in or has such an effect.
// It has the session's settings, and says whether other state may have been added or removed. The proxy then checks
// that with a query. docs/protocols/serverless.md has the format. Only sessions with the startup parameter
// helium.pooled get the hooks.
//
// With the value "tokens", the hooks also keep the session from canceling or terminating others. PostgreSQL allows that
// within one role, and all holders of tokens share a role.
//
// Threads: Only the process's main thread.
// Source: PostgreSQL 14 to 19 libpq.h, utility.h, objectaccess.h, pg_proc.dat, and serialize_variable() in guc.c.

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <initializer_list>
#include <string_view>

#include "compute/vfs/preload/postgres/utility_hook.h"
#include "compute/vfs/preload/postgres/server_version.h"

namespace helium::vfs {
namespace {

// PostgreSQL's PQcommMethods.
struct ProtocolMethods {
  void* before[4];
  int (*put_message)(char type, const char* payload, size_t size);
  void* after;
};

using AccessHook = void (*)(int access, uint32_t catalog, uint32_t object, int column, void* argument);

struct SessionSymbols {
  const ProtocolMethods** methods;
  AccessHook* access_hook;
  void (*temporary_schemas)(uint32_t* schema, uint32_t* toast_schema);
  const char* (*current_value)(const char* name, bool missing_ok, bool restrict_privileged);
  const char* (*initial_value)(const char* name);
  size_t (*settings_size)();
  void (*serialize_settings)(size_t size, char* to);
  bool (*is_in_security_definer)();
  const int* worker_number;
  bool is_complete;

  bool load() {
    return find_symbol(methods, "PqCommMethods") && find_symbol(access_hook, "object_access_hook") &&
           find_symbol(temporary_schemas, "GetTempNamespaceState") && find_symbol(current_value, "GetConfigOption") &&
           find_symbol(initial_value, "GetConfigOptionResetString") &&
           find_symbol(settings_size, "EstimateGUCStateSpace") &&
           find_symbol(serialize_settings, "SerializeGUCState") &&
           find_symbol(is_in_security_definer, "InLocalUserIdChange") &&
           find_symbol(worker_number, "ParallelWorkerNumber");
  }
};

const SessionSymbols& session_symbols() { return postgres_symbols<SessionSymbols>(); }

// ---- What the session runs

bool g_is_for_tokens = false;
bool g_needs_report = true;
bool g_may_have_added_state = false, g_may_have_removed_state = false;
bool g_has_lasting_state = false;  // State that no query shows, and that only the end of the session removes.
UtilityHook g_next_utility_hook = nullptr;
AccessHook g_next_access_hook = nullptr;

void watch_utility(void* statement, const char* text, bool is_read_only, int context, void* parameters,
                   void* environment, void* destination, void* completion) {
  const std::string_view tag = command_tag(statement);
  if (tag != "BEGIN" && tag != "START TRANSACTION" && tag != "COMMIT" && tag != "ROLLBACK" && tag != "SAVEPOINT" &&
      tag != "RELEASE")
    g_needs_report = true;
  if (tag == "LISTEN" || tag == "PREPARE" || tag == "DECLARE CURSOR") g_may_have_added_state = true;
  if (tag == "UNLISTEN" || tag.starts_with("DEALLOCATE") || tag.starts_with("CLOSE") || tag.starts_with("DISCARD"))
    g_may_have_removed_state = true;
  g_next_utility_hook(statement, text, is_read_only, context, parameters, environment, destination, completion);
}

// pg_backup_start(), pg_replication_origin_session_setup(), and the functions that can create a temporary slot.
bool leaves_lasting_state(uint32_t function) {
  return function == 2172 || function == 6006 || function == 3779 || function == 3786 ||
         (function >= 4220 && function <= 4224);
}

constexpr int kCreate = 0, kDrop = 1, kExecute = 4;  // OAT_POST_CREATE, OAT_DROP and OAT_FUNCTION_EXECUTE

// pg_terminate_backend() and pg_cancel_backend().
bool is_call_that_signals(int access, uint32_t function) {
  return access == kExecute && (function == 2096 || function == 2171);
}

// A parallel worker has no client, so it never gets watch_access(). It has its leader's value of helium.pooled, which
// the session may have changed but cannot remove.
void refuse_signals_in_workers(int access, uint32_t, uint32_t object, int, void*) {
  const SessionSymbols& pg = session_symbols();
  if (is_call_that_signals(access, object) && *pg.worker_number >= 0 &&
      pg.current_value("helium.pooled", true, false) != nullptr)
    raise_error("42501", "a parallel worker of a pooled session cannot cancel or terminate a session");
}

void watch_access(int access, uint32_t catalog, uint32_t object, int column, void* argument) {
  // The functions for a session's advisory locks. Those for a transaction's locks have other OIDs.
  constexpr uint32_t kFirstLockFunction = 2880, kLastLockFunction = 2892;
  constexpr uint32_t kSetSeed = 1599, kSetConfig = 2078, kFirstUserObject = 16384;
  if (is_call_that_signals(access, object) && g_is_for_tokens && !session_symbols().is_in_security_definer())
    raise_error("42501", "a request with a token cannot cancel or terminate a session");
  if (access == kExecute && (object == kSetSeed || object == kSetConfig || object >= kFirstUserObject)) {
    g_needs_report = true;
  } else if (access == kExecute && leaves_lasting_state(object)) {
    g_needs_report = g_has_lasting_state = true;
  } else if (access == kExecute && object >= kFirstLockFunction && object <= kLastLockFunction) {
    const bool unlocks = object == 2884 || object == 2885 || object >= 2890;
    (unlocks ? g_may_have_removed_state : g_may_have_added_state) = true;
  } else if (access == kCreate || access == kDrop) {
    uint32_t schema, toast_schema;
    session_symbols().temporary_schemas(&schema, &toast_schema);
    if (schema != 0) (access == kDrop ? g_may_have_removed_state : g_may_have_added_state) = true;
  }
  if (g_next_access_hook != nullptr) g_next_access_hook(access, catalog, object, column, argument);
}

// ---- Settings

// The payload of a report. It has a fixed capacity, because PostgreSQL leaves functions with longjmp().
struct SessionReport {
  static constexpr std::string_view kStart{"helium.session\0=", 16};  // The last byte is the kind of change.
  static constexpr size_t kSettingsBytesMax = 8 << 10;

  void append(char byte) {
    if (size < sizeof bytes) bytes[size++] = byte;
  }
  void append_encoded(char separator, const char* text) {
    for (append(separator); *text != 0 && !is_full(); ++text) {
      const auto byte = static_cast<uint8_t>(*text);
      if (byte > ' ' && byte <= '~' && byte != '%' && byte != '=') {
        append(*text);
      } else {
        for (const char each : {'%', "0123456789ABCDEF"[byte >> 4], "0123456789ABCDEF"[byte & 15]}) append(each);
      }
    }
  }
  void append_setting(const char* name, const char* value) {
    append_encoded(' ', name);
    append_encoded('=', value);
  }
  bool is_full() const { return size == sizeof bytes; }

  size_t size;
  char bytes[kStart.size() + kSettingsBytesMax];
};

// PostgreSQL treats these as settings of the session, but they have no effect on a later transaction. The role is
// reported separately, because older minor versions do not serialize it.
bool is_unreported_setting(std::string_view name) {
  return name == "transaction_isolation" || name == "transaction_read_only" || name == "transaction_deferrable" ||
         name == "seed" || name == "role" || name == "session_authorization";
}

// Appends the settings that the session has changed. The form in which PostgreSQL passes settings to parallel workers
// is the only list that includes custom ones such as app.tenant. Returns false if it is not as expected.
bool append_changed_settings(std::string_view serialized, SessionReport& report) {
  constexpr int kSessionSource = 13;                            // PGC_S_SESSION
  const size_t origin_bytes = server_version() >= 15 ? 12 : 8;  // the source, the context, and from 15 the role
  while (!serialized.empty()) {
    const char* fields[3];  // the name, the value and the configuration file
    for (const char*& field : fields) {
      const size_t end = serialized.find('\0');
      if (end == serialized.npos) return false;
      field = serialized.data();
      serialized.remove_prefix(end + 1);
    }
    const size_t line_bytes = *fields[2] != 0 ? sizeof(int) : 0;
    if (serialized.size() < line_bytes + origin_bytes) return false;
    int source;
    memcpy(&source, serialized.data() + line_bytes, sizeof source);
    serialized.remove_prefix(line_bytes + origin_bytes);
    if (source < 0 || source > kSessionSource) return false;
    if (source == kSessionSource && !is_unreported_setting(fields[0])) report.append_setting(fields[0], fields[1]);
  }
  return true;
}

// Returns false if the settings are too large or cannot be read.
bool append_session_settings(SessionReport& report) {
  constexpr size_t kSerializedBytesMax = 1 << 20;
  const SessionSymbols& pg = session_symbols();
  const size_t capacity = pg.settings_size();
  char* const buffer = capacity <= kSerializedBytesMax ? static_cast<char*>(malloc(capacity)) : nullptr;
  if (buffer == nullptr) return false;
  pg.serialize_settings(capacity, buffer);
  size_t size;
  memcpy(&size, buffer, sizeof size);
  const bool is_valid = size <= capacity - sizeof size && append_changed_settings({buffer + sizeof size, size}, report);
  free(buffer);
  for (const char* name : {"session_authorization", "role"}) {
    const char *value = pg.current_value(name, false, false), *initial = pg.initial_value(name);
    if (value != nullptr && (initial == nullptr || strcmp(value, initial) != 0)) report.append_setting(name, value);
  }
  return is_valid && !report.is_full();
}

// ---- The report

const ProtocolMethods* g_socket_methods = nullptr;

void send_session_report() {
  if (!g_needs_report && !g_may_have_added_state && !g_may_have_removed_state) return;
  static SessionReport report;
  memcpy(report.bytes, SessionReport::kStart.data(), report.size = SessionReport::kStart.size());
  if (g_has_lasting_state || !append_session_settings(report)) {
    report.size = SessionReport::kStart.size();
    report.append(g_has_lasting_state ? '!' : '*');
  }
  report.append(0);
  if (g_may_have_added_state || g_may_have_removed_state)
    report.bytes[SessionReport::kStart.size() - 1] = g_may_have_added_state ? '+' : '-';
  g_needs_report = g_may_have_added_state = g_may_have_removed_state = false;
  g_socket_methods->put_message('S', report.bytes, report.size);
}

// Installs the hooks if the session is pooled, and otherwise removes put_message_after_report().
bool begin_session_reports() {
  const SessionSymbols& pg = session_symbols();
  // A client's backend does not need this hook, and any hook makes changes of search_path slower.
  if (*pg.access_hook == refuse_signals_in_workers) *pg.access_hook = nullptr;
  const char* const kind = pg.current_value("helium.pooled", true, false);
  if (kind == nullptr) {
    *pg.methods = g_socket_methods;
    return false;
  }
  g_is_for_tokens = strcmp(kind, "tokens") == 0;
  g_next_utility_hook = add_utility_hook(watch_utility);
  g_next_access_hook = *pg.access_hook;
  *pg.access_hook = watch_access;
  return true;
}

int put_message_after_report(char type, const char* payload, size_t size) {
  if (type == 'Z' && size == 1 && *payload == 'I') {
    static const bool is_pooled = begin_session_reports();
    if (is_pooled) send_session_report();
  }
  return g_socket_methods->put_message(type, payload, size);
}

__attribute__((constructor)) void install_session_reports() {
  static ProtocolMethods methods;
  const SessionSymbols& pg = session_symbols();
  if (!pg.is_complete) return;
  *pg.access_hook = refuse_signals_in_workers;  // PostgreSQL has loaded no extension yet.
  g_socket_methods = *pg.methods;
  methods = *g_socket_methods;
  methods.put_message = put_message_after_report;
  *pg.methods = &methods;
}

}  // namespace
}  // namespace helium::vfs
