#include "compute/vfs/testing/access_methods.h"

#include <aio.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

namespace helium::vfs::testing {
namespace {

constexpr size_t kBlock = 8192;
char g_block[kBlock];
const iovec kVector{g_block, kBlock};

std::string format_result(long got) {
  if (got < 0) return std::to_string(-errno);
  return std::to_string(got) + (got > 0 ? " " + std::to_string(static_cast<unsigned char>(g_block[0])) : "");
}

// Reads through a second descriptor, and closes it.
std::string by_fd(int fd) {
  if (fd < 0) return format_result(-1);
  const std::string outcome = format_result(pread(fd, g_block, kBlock, 0));
  close(fd);
  return outcome;
}
// Reads the first block of `fd`, and returns `outcome` with the result of that read appended.
std::string and_after(std::string outcome, int fd) {
  return std::move(outcome) + ", " + format_result(pread(fd, g_block, kBlock, 0));
}
std::string by_stream(FILE* stream) {
  if (stream == nullptr) return format_result(-1);
  const std::string outcome = format_result(static_cast<long>(fread(g_block, 1, kBlock, stream)));
  fclose(stream);
  return outcome;
}

// Reads the data that was transferred into a pipe or a file.
std::string by_copy(long moved, int from) {
  if (moved < 0) return format_result(-1);
  return format_result(read(from, g_block, kBlock));
}

int scratch() {
  char name[] = "/tmp/helium-way-XXXXXX";
  const int fd = mkstemp(name);
  unlink(name);
  return fd;
}

std::string by_aio(int fd, bool listed) {
  aiocb control{};
  control.aio_fildes = fd;
  control.aio_buf = g_block;
  control.aio_nbytes = kBlock;
  aiocb* list[] = {&control};
  if (control.aio_lio_opcode = LIO_READ; listed ? lio_listio(LIO_WAIT, list, 1, nullptr) != 0 : aio_read(&control) != 0)
    return format_result(-1);
  while (aio_error(&control) == EINPROGRESS) usleep(1000);
  return format_result(aio_return(&control));
}

// Runs `cat` with the file as its input. The test expects it to fail.
std::string by_spawned(int fd, bool by_actions) {
  int out[2];
  if (pipe2(out, O_CLOEXEC) != 0) return format_result(-1);
  const char* const arguments[] = {"cat", nullptr};
  pid_t child = -1;
  if (by_actions) {
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    const int error = posix_spawn_file_actions_adddup2(&actions, fd, 0);
    if (error != 0) return std::to_string(-error);
    posix_spawn_file_actions_adddup2(&actions, out[1], 1);
    if (posix_spawnp(&child, "cat", &actions, nullptr, const_cast<char* const*>(arguments), environ) != 0)
      return format_result(-1);
  } else {
    child = vfork();
    if (child == 0) {
      dup2(fd, 0);
      dup2(out[1], 1);
      close(2);
      close(fd);
      execvp("cat", const_cast<char* const*>(arguments));
      _exit(127);
    }
  }
  close(out[1]);
  const long got = read(out[0], g_block, kBlock);
  close(out[0]);
  int status = 0;
  waitpid(child, &status, 0);
  return format_result(got) + " status " + std::to_string(WEXITSTATUS(status));
}

std::string by_message(int fd) {
  int pair[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) return format_result(-1);
  char byte = 0;
  iovec data{&byte, 1};
  alignas(cmsghdr) char control[CMSG_SPACE(sizeof fd)] = {};
  msghdr message{};
  message.msg_iov = &data;
  message.msg_iovlen = 1;
  message.msg_control = control;
  message.msg_controllen = sizeof control;
  cmsghdr* part = CMSG_FIRSTHDR(&message);
  part->cmsg_level = SOL_SOCKET;
  part->cmsg_type = SCM_RIGHTS;
  part->cmsg_len = CMSG_LEN(sizeof fd);
  memcpy(CMSG_DATA(part), &fd, sizeof fd);
  const long sent = sendmsg(pair[0], &message, 0);
  if (sent < 0) return format_result(-1);
  if (recvmsg(pair[1], &message, 0) < 0) return format_result(-1);
  int received = -1;
  memcpy(&received, CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof received);
  return by_fd(received);
}

// Checks that closing descriptors between vfork and exec affects only the child.
std::string after_vfork(int fd) {
  const pid_t child = vfork();
  if (child == 0) {
    close(fd);
    close_range(static_cast<unsigned>(fd), ~0u, 0);
    _exit(0);
  }
  waitpid(child, nullptr, 0);
  return format_result(pread(fd, g_block, kBlock, 0));
}

// Checks that a descriptor number can be reused for another file after closefrom() or close_range().
std::string after_close(int fd, bool from) {
  const int plain = scratch();
  const int copy = fcntl(fd, F_DUPFD_CLOEXEC, 700);
  if (from)
    closefrom(700);
  else
    close_range(700, 800, 0);
  if (dup2(plain, copy) < 0 || pwrite(copy, "A", 1, 0) != 1) return format_result(-1);
  close(plain);
  return by_fd(copy);
}

}  // namespace

std::string read_by(const std::string& way, int fd, const std::string& path) {
  memset(g_block, 1, kBlock);
  const std::string self = "/proc/self/fd/" + std::to_string(fd);
  if (way == "pread") return format_result(pread(fd, g_block, kBlock, 0));
  if (way == "read") return format_result(read(fd, g_block, kBlock));
  if (way == "readv") return format_result(readv(fd, &kVector, 1));
  if (way == "preadv") return format_result(preadv(fd, &kVector, 1, 0));
  if (way == "preadv2") return format_result(preadv2(fd, &kVector, 1, 0, 0));
  if (way == "preadv2-position") return format_result(preadv2(fd, &kVector, 1, -1, 0));
  if (way == "preadv2-nowait") return format_result(preadv2(fd, &kVector, 1, 0, RWF_NOWAIT));
  if (way == "dup") return by_fd(dup(fd));
  if (way == "dup2") return by_fd(dup2(fd, 600));
  if (way == "dup3") return by_fd(dup3(fd, 600, 0));
  if (way == "fcntl") return by_fd(fcntl(fd, F_DUPFD, 600));
  if (way == "proc-self") return by_fd(open(self.c_str(), O_RDONLY));
  if (way == "proc-pid")
    return by_fd(open(("/proc/" + std::to_string(getpid()) + "/fd/" + std::to_string(fd)).c_str(), O_RDONLY));
  if (way == "dev-fd") return by_fd(open(("/dev/fd/" + std::to_string(fd)).c_str(), O_RDONLY));
  if (way == "openat-proc") return by_fd(openat(AT_FDCWD, self.c_str(), O_RDONLY));
  if (way == "cache-dir") return by_fd(open(("../cache/" + path).c_str(), O_RDONLY));
  if (way == "dir-fd") {
    const int dir = open("base/5", O_RDONLY | O_DIRECTORY);
    const int opened = openat(dir, path.substr(path.rfind('/') + 1).c_str(), O_RDONLY);
    const int saved = errno;
    close(dir);
    errno = saved;
    return by_fd(opened);
  }
  if (way == "removed") {
    if (unlink(path.c_str()) != 0) return format_result(-1);
    return by_fd(open(self.c_str(), O_RDONLY));
  }
  if (way == "fopen") return by_stream(fopen(path.c_str(), "r"));
  if (way == "fopen-proc") return by_stream(fopen(self.c_str(), "r"));
  if (way == "fopen-proc-update") return by_stream(fopen(self.c_str(), "r+"));
  if (way == "fopen-proc-write") return and_after(by_stream(fopen(self.c_str(), "w")), fd);
  if (way == "fopen-cache-append") return and_after(by_stream(fopen(("../cache/" + path).c_str(), "a")), fd);
  if (way == "truncate-proc") return and_after(format_result(truncate(self.c_str(), 0)), fd);
  if (way == "fdopen") return by_stream(fdopen(dup(fd), "r"));
  if (way == "fdopen-write") return by_stream(fdopen(dup(fd), "r+"));
  if (way == "freopen") return by_stream(freopen(path.c_str(), "r", fopen("/dev/null", "r")));
  if (way == "freopen-proc") return by_stream(freopen(self.c_str(), "r", fopen("/dev/null", "r")));
  if (way == "freopen-proc-write") return and_after(by_stream(freopen(self.c_str(), "w", fopen("/dev/null", "r"))), fd);
  if (way == "mmap") {
    const void* mapped = mmap(nullptr, kBlock, PROT_READ, MAP_SHARED, fd, 0);
    return mapped == MAP_FAILED ? format_result(-1) : (memcpy(g_block, mapped, kBlock), format_result(kBlock));
  }
  if (way == "splice" || way == "sendfile") {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return format_result(-1);
    off64_t at = 0;
    return by_copy(way == "splice" ? splice(fd, &at, ends[1], nullptr, kBlock, 0) : sendfile(ends[1], fd, &at, kBlock),
                   ends[0]);
  }
  if (way == "copy_file_range" || way == "clone") {
    const int to = scratch();
    off64_t at = 0, there = 0;
    const long moved = way == "clone" ? ioctl(to, FICLONE, fd) : copy_file_range(fd, &at, to, &there, kBlock, 0);
    const std::string outcome = by_copy(moved, to);
    close(to);
    return outcome;
  }
  if (way == "aio") return by_aio(fd, false);
  if (way == "lio") return by_aio(fd, true);
  if (way == "seek-data")
    return std::to_string(lseek(fd, 0, SEEK_DATA)) + " " + std::to_string(lseek(fd, 0, SEEK_HOLE));
  if (way == "syscall-read") return format_result(syscall(SYS_read, fd, g_block, kBlock));
  if (way == "syscall-pread") return format_result(syscall(SYS_pread64, fd, g_block, kBlock, 0));
  if (way == "syscall-open") return by_fd(static_cast<int>(syscall(SYS_openat, AT_FDCWD, self.c_str(), O_RDONLY, 0)));
  if (way == "vfork-close") return after_vfork(fd);
  if (way == "vfork-exec") return by_spawned(fd, false);
  if (way == "spawn") return by_spawned(fd, true);
  if (way == "inherited") {
    fcntl(fd, F_SETFD, 0);
    ioctl(fd, FIONCLEX);
    return (fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0 ? "closed" : "open";
  }
  if (way == "message") return by_message(fd);
  if (way == "close_range") return after_close(fd, false);
  if (way == "closefrom") return after_close(fd, true);
  return "what?";
}

}  // namespace helium::vfs::testing
