#include "compute/vfs/preload/postgres/cancellation.h"

#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/postgres/wait_event.h"

namespace helium::vfs {
namespace {

constexpr int kErrorLevel = 21;                                 // ERROR
constexpr int kInternalError = ('X' - '0') | ('X' - '0') << 6;  // SQLSTATE XX000, which PostgreSQL gives ECANCELED
constexpr int kExitWaitMillis = 200;

// PostgreSQL's ErrorContextCallback.
struct ErrorCallback {
  ErrorCallback* previous;
  void (*callback)(void*);
  void* argument;
};

struct ErrorSymbols {
  ErrorCallback** callbacks;
  int (*sqlstate)();
  int* (*copy_error)();  // an ErrorData, whose first field is the level
  void (*free_error)(int*);
  void **current_context, **top_context;
  volatile uint32_t *critical_sections, *holdoffs, *cancel_holdoffs;
  void (*process_interrupts)();
  bool is_complete;

  bool load() {
    return find_symbol(callbacks, "error_context_stack") && find_symbol(sqlstate, "geterrcode") &&
           find_symbol(copy_error, "CopyErrorData") && find_symbol(free_error, "FreeErrorData") &&
           find_symbol(current_context, "CurrentMemoryContext") && find_symbol(top_context, "TopMemoryContext") &&
           find_symbol(critical_sections, "CritSectionCount") && find_symbol(holdoffs, "InterruptHoldoffCount") &&
           find_symbol(cancel_holdoffs, "QueryCancelHoldoffCount") &&
           find_symbol(process_interrupts, "ProcessInterrupts");
  }
};

bool g_has_canceled_call = false;

int level_of_report(const ErrorSymbols& pg) {
  void* const context = *pg.current_context;
  *pg.current_context = *pg.top_context;  // CopyErrorData() must not allocate in ErrorContext
  int* const error = pg.copy_error();
  const int level = *error;
  pg.free_error(error);
  *pg.current_context = context;
  return level;
}

// An error context callback that replaces the I/O ERROR about a canceled call with the pending cancel or termination.
// PostgreSQL calls it for every message that it reports, and allows such a callback to raise another error.
void raise_interrupt_instead(void*) {
  const ErrorSymbols& pg = postgres_symbols<ErrorSymbols>();
  if (!g_has_canceled_call || *pg.critical_sections != 0 || level_of_report(pg) != kErrorLevel) return;
  g_has_canceled_call = false;
  if (pg.sqlstate() != kInternalError || !is_cancel_pending()) return;
  // ProcessInterrupts() does nothing while interrupts are held off, so clear both holdoff counters. That is safe,
  // because the ERROR in progress would reset them anyway, and its abort releases the locks that raised them.
  *pg.holdoffs = 0;
  *pg.cancel_holdoffs = 0;
  pg.process_interrupts();
}

ErrorCallback g_error_callback{nullptr, raise_interrupt_instead, nullptr};

// Returns true if this backend is exiting and waits for asynchronous reads that it issued earlier. Once it has aborted
// its transaction, that is its only wait for I/O.
bool waits_for_reads_at_exit() {
  static const auto is_exiting = static_cast<const bool*>(dlsym(RTLD_DEFAULT, "proc_exit_inprogress"));
  if (is_exiting == nullptr || !*is_exiting || !is_in_io_wait("AioIoCompletion")) return false;
  bool (*in_transaction)();
  find_symbol(in_transaction, "IsTransactionOrTransactionBlock");
  return in_transaction != nullptr && !in_transaction();
}

// Continues the backend's exit without waiting for its reads. I/O workers need nothing of the process that issued a
// read: the handles and the buffer pins are in shared memory, and the next backend with the same process number
// reclaims the handles. A nested proc_exit() continues with the next exit callback, as it does after a FATAL inside of
// one.
void finish_exit() {
  void** aio_state;
  void (*end_process)(int);
  find_symbol(aio_state, "pgaio_my_backend");
  find_symbol(end_process, "proc_exit");
  if (aio_state == nullptr || end_process == nullptr) return;
  *aio_state = nullptr;
  end_process(1);
}

}  // namespace

uint32_t critical_sections_of_aio() {
  static const auto aio_state = static_cast<void* const*>(dlsym(RTLD_DEFAULT, "pgaio_my_backend"));
  static const auto is_submitting = reinterpret_cast<bool (*)()>(dlsym(RTLD_DEFAULT, "pgaio_have_staged"));
  if (aio_state == nullptr || is_submitting == nullptr || !is_in_io_wait("DataFileRead")) return 0;
  // A read normally runs in one critical section. When the I/O workers' queue is full, a backend does its reads itself
  // while it submits them, and the submission is a second, enclosing critical section.
  return *aio_state != nullptr && is_submitting() ? 2 : 1;
}

void report_failure_as_interrupt() {
  const ErrorSymbols& pg = postgres_symbols<ErrorSymbols>();
  if (!pg.is_complete) return;
  g_has_canceled_call = true;
  // Put the callback at the bottom of error_context_stack. At the top, PostgreSQL's functions would remove it when they
  // pop their own callbacks, before the error is reported.
  ErrorCallback** link = pg.callbacks;
  while (*link != nullptr && *link != &g_error_callback) link = &(*link)->previous;
  *link = &g_error_callback;
}

bool has_canceled_call() { return g_has_canceled_call; }

int epoll_wait_or_finish_exit(int set, epoll_event* events, int max_count, int timeout) {
  if (timeout >= 0 || !waits_for_reads_at_exit()) return REAL(epoll_wait)(set, events, max_count, timeout);
  if (const int ready = REAL(epoll_wait)(set, events, max_count, kExitWaitMillis); ready != 0) return ready;
  finish_exit();
  return REAL(epoll_wait)(set, events, max_count, timeout);
}

}  // namespace helium::vfs
