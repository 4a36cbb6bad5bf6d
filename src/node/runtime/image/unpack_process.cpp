// Unpacks a layer in a child process, so that a flaw in a decompressor, in the tar parser or in the
// extractor reaches neither the host's files nor the server's memory.
//
// The child reads the layer from a socket and writes one of these to a pipe:
//   ok DIFF_ID SIZE
//   CODE ERRNO MESSAGE    with an ERRNO of 0 if no system call has failed
#include <fcntl.h>
#include <fmt/format.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "image/digest.hpp"
#include "image/extract.hpp"
#include "image/layer.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/runtime/shim.hpp"

namespace skiff::runtime {
namespace {

constexpr std::size_t kMaxReportBytes = 2048;

// File operations and memory allocation. There is no way to run, signal, trace or connect to
// anything, to mount, to map code, or to create a device that leads out of the jail.
sys::SeccompProfile unpack_profile() {
  sys::SeccompProfile profile;
  const auto allow = [&](std::vector<std::string> names, std::vector<sys::SeccompArg> args = {}) {
    profile.rules.push_back({std::move(names), "SCMP_ACT_ALLOW", std::nullopt, std::move(args)});
  };
  allow(split_nonempty<std::string>(
      "read write pwrite64 openat close fstat newfstatat getdents64 readlinkat mkdirat symlinkat "
      "linkat unlinkat fchownat fchmod fchmodat utimensat ftruncate fsetxattr fremovexattr brk "
      "munmap mremap madvise futex getrandom geteuid clock_gettime exit_group fchown "
      "sync_file_range fstatfs sysinfo "
      // Their equivalents on 32-bit ARM.
      "statx utimensat_time64 ftruncate64 futex_time64 geteuid32 clock_gettime64 fchown32 "
      "arm_sync_file_range fstatfs64",
      " "));
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
  // For the runtime. UBSan writes to a pipe to find out whether memory is readable.
  allow({"sigaltstack", "rt_sigprocmask", "getpid", "gettid", "sched_yield", "pipe", "pipe2"});
#endif
  allow({"mmap", "mmap2", "mprotect"}, {{2, PROT_EXEC, 0, "SCMP_CMP_MASKED_EQ"}});
  allow({"fcntl", "fcntl64"}, {{1, F_GETFL, 0, "SCMP_CMP_EQ"}});
  allow({"fcntl", "fcntl64"}, {{1, F_SETFD, 0, "SCMP_CMP_EQ"}});
  allow({"mknodat"}, {{2, S_IFIFO, 0, "SCMP_CMP_EQ"}});
  allow({"mknodat"}, {{2, S_IFCHR, 0, "SCMP_CMP_EQ"}, {3, 0, 0, "SCMP_CMP_EQ"}});  // a whiteout
  for (const dev_t device : harmless_devices()) {
    allow({"mknodat"}, {{2, S_IFCHR, 0, "SCMP_CMP_EQ"}, {3, device, 0, "SCMP_CMP_EQ"}});
  }
  return profile;
}

sys::CapabilitySet unpack_capabilities() {
  sys::CapabilitySet set = 0;
  for (const unsigned number :
       {CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_FOWNER, CAP_FSETID, CAP_SETFCAP, CAP_MKNOD}) {
    set |= 1ULL << number;
  }
  // For trusted.overlay.* attributes. The filter blocks the other uses of this capability.
  if (!sys::overlay_needs_userxattr()) set |= 1ULL << unsigned{CAP_SYS_ADMIN};
  return set & sys::bounding_capabilities();
}

// Changes to `jail`. The layer is one level below it, so that the image cannot supply files that
// libraries load by absolute path (CVE-2019-14271).
Result<void> confine_unpacking(const char* jail) {
  sys::System& system = sys::real_system();
  SKIFF_TRY(const sys::SeccompProgram program, sys::compile_seccomp(unpack_profile()));
  const sys::CapabilitySet capabilities = unpack_capabilities();
  (void)sha256_hex("");  // initializes OpenSSL while it can read its configuration
  system.write_file("/proc/self/oom_score_adj", "1000");
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
  constexpr std::uint64_t kMaxMemoryBytes = 2ULL << 30U;
  system.set_rlimit(RLIMIT_DATA, kMaxMemoryBytes, kMaxMemoryBytes);
#endif
  int r = system.change_directory(jail);
  // Other users cannot chroot. They get here only by `skiff image` on a stopped server's directory.
  if (r >= 0 && ::geteuid() == 0) {
    r = ::chroot(".") == 0 ? system.set_capabilities(capabilities, capabilities, 0) : -errno;
  }
  if (r >= 0) r = system.prctl(PR_SET_DUMPABLE, 0, 0);
  if (r >= 0) r = system.prctl(PR_SET_NO_NEW_PRIVS, 1, 0);
  std::vector<std::uint64_t> instructions = *program;
  const sock_fprog filter{static_cast<unsigned short>(instructions.size()),
                          reinterpret_cast<sock_filter*>(instructions.data())};
  if (r >= 0) r = system.load_seccomp(filter, 0);
  if (r < 0) return errno_error(-r, "failed to confine the process that unpacks the layer");
  return {};
}

// Succeeds if the child stops reading, since its report says why.
Result<void> send_layer(const ByteSource& source, int socket) {
  for (;;) {
    SKIFF_TRY(auto bytes, source());
    if (bytes.empty()) return {};
    while (!bytes.empty()) {
      const ssize_t n = ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (n < 0 && errno != EINTR) return {};
      if (n > 0) bytes = bytes.subspan(static_cast<std::size_t>(n));
    }
  }
}

constexpr ErrorReason kUnpackerEnded{"UnpackerEnded"};

int errno_of(const Error& error) {
  for (int number = 1; number <= EHWPOISON; ++number) {
    if (error.reason != ErrorReason() && error.reason == ErrorReason::from_errno(number))
      return number;
  }
  return 0;
}

Result<UnpackedLayer> parse_report(std::string_view report, int status) {
  const std::string_view first = next_token(report, ' ');
  const auto fields = split_nonempty<std::string>(report, " ");
  if (first == "ok" && fields.size() == 2) {
    return UnpackedLayer{fields[0], parse_integer<std::uint64_t>(fields[1]).value_or(0)};
  }
  if (const auto code = parse_integer<std::uint8_t>(first);
      code && *code < static_cast<std::uint8_t>(Code::canceled)) {
    const int number = parse_integer<int>(next_token(report, ' ')).value_or(0);
    return make_error(static_cast<Code>(*code),
                      number == 0 ? ErrorReason() : ErrorReason::from_errno(number),
                      std::string(report));
  }
  return make_error(Code::internal, kUnpackerEnded,
                    "failed to unpack the layer: the process ended with " +
                        (WIFSIGNALED(status) ? sys::signal_name(WTERMSIG(status))
                                             : fmt::format("exit code {}", WEXITSTATUS(status))));
}

}  // namespace

int unpack_main(int argc, char** argv) {
  UnpackLimits limits;
  std::uint64_t* const numbers[] = {&limits.layer_bytes, &limits.path_bytes};
  bool valid = argc == 2 + std::ssize(numbers);
  for (int i = 2; valid && i < argc; ++i) {
    *numbers[i - 2] = parse_integer<std::uint64_t>(argv[i]).value_or(0);
    valid = *numbers[i - 2] != 0;
  }
  if (!valid) {
    print_err("skiff unpack-layer is started by skiff itself; use skiff image import\n");
    return 1;
  }
  const auto run = [&]() -> Result<UnpackedLayer> {
    SKIFF_CHECK(confine_unpacking(argv[1]));
    return unpack_layer(read_from(STDIN_FILENO), std::string(".") + kJailedLayer, limits);
  };
  const auto layer = run();
  const std::string report = layer ? fmt::format("ok {} {}", layer->diff_id, layer->size)
                                   : fmt::format("{} {} {}", static_cast<int>(layer.error().code),
                                                 errno_of(layer.error()), layer.error().message);
  (void)files::write_all(STDOUT_FILENO, report.substr(0, kMaxReportBytes), "the report");
  ::_exit(0);  // exit handlers would need more system calls
}

Result<UnpackedLayer> unpack_layer_confined(const ByteSource& source, const std::string& jail,
                                            const UnpackLimits& limits) {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
    return errno_error(errno, "failed to create a socket pair");
  }
  UniqueFd input(ends[0]), child_input(ends[1]);
  if (::pipe2(ends, O_CLOEXEC) != 0) return errno_error(errno, "failed to create a pipe");
  UniqueFd output(ends[0]), child_output(ends[1]);
  std::vector<std::string> argv = {"skiff", "unpack-layer", jail};
  for (const auto n : {limits.layer_bytes, limits.path_bytes}) {
    argv.push_back(fmt::to_string(n));
  }
  // Not /dev/null, whose owner and mode the child could change.
  const int stdio[3] = {child_input.get(), child_output.get(), child_input.get()};
  SKIFF_TRY(const pid_t child, sys::spawn_self(argv, stdio));
  child_input.reset();
  child_output.reset();
  const Result<void> sent = send_layer(source, input.get());
  ::shutdown(input.get(), SHUT_WR);
  // The report is smaller than PIPE_BUF, so it arrives in one piece.
  const ByteSource read_report = read_from(output.get());
  const auto bytes = sent ? read_report() : sent.error();
  ::kill(child, SIGKILL);  // nothing may change the layer from here on
  int status = 0;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (!bytes) return bytes.error();
  struct stat st {};
  if (::lstat((jail + kJailedLayer).c_str(), &st) != 0 || !S_ISDIR(st.st_mode)) {
    return invalid("failed to unpack the layer: its directory was replaced");
  }
  return parse_report({bytes->data(), std::min(bytes->size(), kMaxReportBytes)}, status);
}

}  // namespace skiff::runtime
