#include "common/sandbox/system_calls.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <seccomp.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include <cerrno>
#include <memory>
#include <sstream>

namespace helium::sandbox {
namespace {

// These calls are allowed with any arguments. Some exist only on x86-64. clone3 is missing because a filter cannot read
// its flags, and sync is missing because it flushes the disks of the whole machine.
constexpr const char* kAllowedCalls = R"(
  read readv pread64 preadv preadv2 write writev pwrite64 pwritev pwritev2 lseek sendfile copy_file_range
  open openat creat close close_range dup dup2 dup3 pipe pipe2 fcntl flock
  stat lstat fstat newfstatat statx statfs fstatfs access faccessat faccessat2 readlink readlinkat getdents getdents64
  getcwd chdir fchdir mkdir mkdirat rmdir unlink unlinkat rename renameat renameat2 link linkat symlink symlinkat
  mknod mknodat chmod fchmod fchmodat chown fchown lchown fchownat umask utime utimes utimensat
  getxattr lgetxattr fgetxattr listxattr llistxattr flistxattr
  truncate ftruncate fadvise64 readahead fsync fdatasync sync_file_range
  brk mmap munmap mremap mprotect msync madvise mincore membarrier memfd_create get_mempolicy
  shmget shmat shmdt shmctl semget semop semtimedop semctl
  fork vfork execve execveat exit exit_group wait4 waitid arch_prctl prctl set_tid_address set_robust_list rseq futex
  getpid getppid gettid getpgid getpgrp getsid setpgid setsid pidfd_open pidfd_send_signal
  getuid geteuid getgid getegid getresuid getresgid getgroups setuid setgid setresuid setresgid setgroups capget capset
  kill tkill tgkill rt_sigaction rt_sigprocmask rt_sigreturn rt_sigpending rt_sigsuspend rt_sigtimedwait
  rt_sigqueueinfo sigaltstack signalfd4 pause restart_syscall
  poll ppoll select pselect6 epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait eventfd2
  time gettimeofday clock_gettime clock_getres clock_nanosleep nanosleep alarm getitimer setitimer times
  timer_create timer_settime timer_gettime timer_delete timerfd_create timerfd_settime timerfd_gettime
  sched_yield sched_getaffinity sched_setaffinity sched_getparam sched_getscheduler sched_setscheduler
  sched_get_priority_min sched_get_priority_max getcpu getpriority setpriority
  getrlimit setrlimit prlimit64 getrusage sysinfo uname getrandom
  bind listen accept accept4 connect shutdown getsockname getpeername getsockopt
  sendto sendmsg sendmmsg recvfrom recvmsg recvmmsg)";

// The kernel ignores the upper half of an argument of type int, so the filter must ignore it too.
scmp_arg_cmp argument_is(unsigned index, uint32_t value, uint32_t mask = UINT32_MAX) {
  return {index, SCMP_CMP_MASKED_EQ, mask, value};
}

}  // namespace

Result<Fd> compile_system_call_filter(bool has_own_disk) {
  const std::unique_ptr<void, void (*)(void*)> filter(seccomp_init(SCMP_ACT_ERRNO(ENOSYS)), seccomp_release);
  if (!filter) return fail(ErrorCode::kIo, "could not create a seccomp filter");
  int error = seccomp_attr_set(filter.get(), SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_KILL_PROCESS);
  const auto allow = [&](const char* name, std::initializer_list<scmp_arg_cmp> conditions) {
    const int number = seccomp_syscall_resolve_name(name);
    if (error == 0 && number >= 0)
      error = seccomp_rule_add_array(filter.get(), SCMP_ACT_ALLOW, number, conditions.size(), conditions.begin());
  };
  std::istringstream names(kAllowedCalls);
  for (std::string name; names >> name;) allow(name.c_str(), {});
  // With this error, the C library writes the blocks instead.
  if (error == 0)
    error = seccomp_rule_add(filter.get(), has_own_disk ? SCMP_ACT_ALLOW : SCMP_ACT_ERRNO(EOPNOTSUPP),
                             SCMP_SYS(fallocate), 0);

  constexpr uint32_t kNamespaces =
      CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWPID | CLONE_NEWNET;
  allow("clone", {argument_is(0, 0, kNamespaces)});
  for (const uint32_t request : {FIONREAD, FIONBIO, FIOCLEX, FIONCLEX, TCGETS, TIOCGWINSZ})
    allow("ioctl", {argument_is(1, request)});

  allow("socketpair", {argument_is(0, AF_UNIX)});
  allow("socket", {argument_is(0, AF_UNIX)});
  constexpr uint32_t kTypeMask = ~uint32_t{SOCK_NONBLOCK | SOCK_CLOEXEC};
  for (const uint32_t family : {AF_INET, AF_INET6}) {
    for (const uint32_t type : {SOCK_STREAM, SOCK_DGRAM}) {
      for (const uint32_t protocol : {IPPROTO_IP, type == SOCK_STREAM ? IPPROTO_TCP : IPPROTO_UDP})
        allow("socket", {argument_is(0, family), argument_is(1, type, kTypeMask), argument_is(2, protocol)});
    }
  }
  const auto allow_options = [&](uint32_t level, std::initializer_list<uint32_t> options) {
    for (const uint32_t option : options) allow("setsockopt", {argument_is(1, level), argument_is(2, option)});
  };
  // SO_LINGER must never be added. A tenant could send such a socket over a Unix socket to the proxy or to storage,
  // whose thread would then block for as long as the tenant likes when the kernel discards the descriptor.
  allow_options(SOL_SOCKET, {SO_REUSEADDR, SO_REUSEPORT, SO_KEEPALIVE, SO_SNDBUF, SO_RCVBUF, SO_SNDTIMEO, SO_RCVTIMEO});
  allow_options(IPPROTO_TCP, {TCP_NODELAY, TCP_CORK, TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT, TCP_USER_TIMEOUT});
  allow_options(IPPROTO_IP, {IP_RECVERR, IP_TOS});
  allow_options(IPPROTO_IPV6, {IPV6_RECVERR, IPV6_V6ONLY});

  Fd file(::memfd_create("seccomp", MFD_CLOEXEC));
  if (error == 0) error = file ? seccomp_export_bpf(filter.get(), file.get()) : -errno;
  if (error != 0) return fail_errno("could not compile the seccomp filter", -error);
  ::lseek(file.get(), 0, SEEK_SET);
  return file;
}

}  // namespace helium::sandbox
