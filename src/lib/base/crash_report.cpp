// The signal handlers here do not allocate or use stdio, because the heap may be corrupt or locked.
#include "skiff/lib/base/crash_report.hpp"

#include <fcntl.h>
#include <link.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <unwind.h>

#include <csignal>

#include "component.hpp"
#include "log_output.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/base/text.hpp"
#include "stack_dump.hpp"

// The linker defines it as the address at which the executable is loaded.
extern "C" const ElfW(Ehdr) __ehdr_start;  // NOLINT
extern "C" const char etext;               // the end of its code

namespace skiff {
namespace {

struct CrashSettings {
  std::string path, directory, version, build_id;
  pid_t pid = 0;
};

const CrashSettings* crash_settings = nullptr;   // NOLINT: never freed
std::atomic<const char*> crash_cause = nullptr;  // NOLINT
std::atomic<const char*> dump_cause = nullptr;   // NOLINT
std::atomic<pid_t> crashing_thread = 0;          // NOLINT

int dump_signal() { return SIGRTMIN; }

std::uintptr_t load_bias() {
  return __ehdr_start.e_type == ET_DYN ? reinterpret_cast<std::uintptr_t>(&__ehdr_start) : 0;
}

// Drops what does not fit.
class ReportText {
 public:
  void add(std::string_view text) {
    for (const char c : text) add(c);
  }
  void add_hex(std::uintptr_t number) {
    char digits[2 * sizeof number];
    add("0x");
    add({digits, std::to_chars(digits, std::end(digits), number, 16).ptr});
  }
  // Names come from API users, so control characters are percent-encoded.
  void add_field(std::string_view name, std::string_view value) {
    if (value.empty()) return;
    add(name);
    add(": ");
    for (const char c : value.substr(0, kMaxValue)) {
      const auto byte = static_cast<unsigned char>(c);
      if (byte >= ' ' && byte < 0x7f && c != '%') {
        add(c);
        continue;
      }
      add('%');
      add("0123456789abcdef"[byte >> 4U]);
      add("0123456789abcdef"[byte & 15U]);
    }
    add('\n');
  }
  void write_to(int fd, std::size_t from = 0) const {
    while (fd >= 0 && from < size_) {
      const ssize_t n = ::write(fd, text_ + from, size_ - from);
      if (n <= 0) return;
      from += static_cast<std::size_t>(n);
    }
  }
  std::size_t size() const { return size_; }
  std::string_view view() const { return {text_, size_}; }

 private:
  static constexpr std::size_t kMaxValue = 600;
  void add(char c) {
    if (size_ < sizeof text_) text_[size_++] = c;
  }
  char text_[8192];
  std::size_t size_ = 0;
};

void add_activity(ReportText& text, const char* cause) {
  text.add_field("version", crash_settings->version);
  text.add_field("build-id", crash_settings->build_id);
  text.add_field("cause", cause);
  const TaskContext* context = responsible_context();
  if (context == nullptr) return;
  text.add_field("component", context->component->name);
  if (context->task != nullptr) text.add_field("task", *context->task);
  if (context->activity == nullptr) return;
  const Activity::View& activity = context->activity->view();
  text.add_field("operation", activity.operation);
  text.add_field("resource", activity.resource);
  text.add_field("namespace", activity.ns);
  text.add_field("name", activity.name);
  text.add_field("uid", activity.uid);
}

#ifndef __arm__  // whose unwinder has another interface
bool is_own_code(std::uintptr_t address) {
  return address > reinterpret_cast<std::uintptr_t>(&__ehdr_start) &&
         address < reinterpret_cast<std::uintptr_t>(&etext);
}

bool has_unwind_info(std::uintptr_t address) {
  // It expects a return address, and steps back by one.
  return _Unwind_FindEnclosingFunction(reinterpret_cast<void*>(address + 1)) != nullptr;  // NOLINT
}

// The linker's PLT stubs, through which even a static binary calls strlen() and memcpy(), have no
// unwind information. They have no frame either, so unwinding can begin in their caller.
void skip_linker_stub(mcontext_t& registers) {
  const auto in_stub = [](std::uintptr_t at) { return is_own_code(at) && !has_unwind_info(at); };
  const auto is_caller = [](std::uintptr_t at) { return is_own_code(at) && has_unwind_info(at); };
#if defined(__x86_64__)
  if (!in_stub(registers.gregs[REG_RIP])) return;
  const greg_t caller = *reinterpret_cast<const greg_t*>(registers.gregs[REG_RSP]);  // NOLINT
  if (!is_caller(caller)) return;
  registers.gregs[REG_RIP] = caller;
  registers.gregs[REG_RSP] += sizeof caller;
#elif defined(__aarch64__)
  if (in_stub(registers.pc) && is_caller(registers.regs[30])) registers.pc = registers.regs[30];
#endif
}
#else
void skip_linker_stub(mcontext_t& /*registers*/) {}
#define _Unwind_GetIPInfo(frame, exact) _Unwind_GetIP(frame)
#endif

// `context` is the third argument of the signal handler, from which the unwinder reads registers.
void add_stack(ReportText& text, void* context) {
  mcontext_t& registers = static_cast<ucontext_t*>(context)->uc_mcontext;
  const mcontext_t interrupted = registers;
  skip_linker_stub(registers);
  struct Walk {
    ReportText* text;
    int frames_left = 64;
  } walk{&text};
  const auto visit = [](_Unwind_Context* frame, void* data) {
    Walk& w = *static_cast<Walk*>(data);
    int exact = 0;
    const std::uintptr_t address = _Unwind_GetIPInfo(frame, &exact);
    if (address <= load_bias()) return _URC_END_OF_STACK;
    w.text->add(" ");
    // A return address can belong to the next function, so step back into the call instruction.
    w.text->add_hex(address - load_bias() - (exact != 0 ? 0 : 1));
    return --w.frames_left > 0 ? _URC_NO_REASON : _URC_END_OF_STACK;
  };
  text.add("stack:");
  _Unwind_Backtrace(visit, &walk);
  registers = interrupted;
  text.add("\n");
}

void write_crash_report(int number, void* context) {
  ::alarm(10);  // the disk or standard error may block, and the process must end regardless
  const char* cause = number == SIGABRT ? crash_cause.load() : nullptr;
  ReportText text;
  text.add("skiff crashed\n");
  add_activity(text, cause != nullptr ? cause : ::sigdescr_np(number));
  ::close(STDIN_FILENO);  // in case no descriptor is free
  ::mkdir(crash_settings->directory.c_str(), 0700);
  const int fd =
      ::open(crash_settings->path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
  text.write_to(fd);  // first, because unwinding a corrupt stack can fault again
  const std::size_t written = text.size();
  add_stack(text, context);
  text.write_to(fd, written);
  log::flush();
  text.write_to(STDERR_FILENO);
}

void on_fatal_signal(int number, siginfo_t* /*info*/, void* context) {
  if (::getpid() == crash_settings->pid) {  // not in a child between fork and exec
    pid_t first = 0;
    if (crashing_thread.compare_exchange_strong(first, ::gettid())) {
      write_crash_report(number, context);
    } else if (first != ::gettid()) {
      for (;;) ::pause();
    }
  }
  ::signal(number, SIG_DFL);
  ::raise(number);
  ::_exit(128 + number);  // the init process of a PID namespace ignores its own signals
}

void on_dump_signal(int /*number*/, siginfo_t* /*info*/, void* context) {
  const int saved = errno;
  ReportText text;
  text.add("skiff stack dump\n");
  const char* cause = dump_cause.load();
  add_activity(text, cause != nullptr ? cause : "signal");
  add_stack(text, context);
  if (!log::try_queue(text.view())) text.write_to(STDERR_FILENO);
  errno = saved;
}

// Its pages are not resident until they are used.
class SignalStack {
 public:
  SignalStack() {
    stack_.ss_size = 128 * 1024;
    stack_.ss_sp =
        ::mmap(nullptr, stack_.ss_size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (stack_.ss_sp != MAP_FAILED) ::sigaltstack(&stack_, &previous_);
  }
  ~SignalStack() {
    if (stack_.ss_sp == MAP_FAILED) return;
    ::sigaltstack(&previous_, nullptr);
    ::munmap(stack_.ss_sp, stack_.ss_size);
  }
  SignalStack(const SignalStack&) = delete;
  SignalStack& operator=(const SignalStack&) = delete;

 private:
  stack_t stack_{}, previous_{};
};

std::string decode_field(std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    unsigned char byte = text[i];
    if (byte == '%' && i + 2 < text.size()) {
      std::from_chars(text.data() + i + 1, text.data() + i + 3, byte, 16);
      i += 2;
    }
    out += static_cast<char>(byte);
  }
  return out;
}

}  // namespace

void use_signal_stack() { static thread_local const SignalStack stack; }

void install_crash_handler(std::string path, std::string version) {
  std::string directory = std::filesystem::path(path).parent_path();
  crash_settings = new CrashSettings{std::move(path), std::move(directory), std::move(version),
                                     build_id(), ::getpid()};
  use_signal_stack();
  struct sigaction action {};
  action.sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER;
  action.sa_sigaction = on_fatal_signal;
  for (const int number : {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGTRAP, SIGABRT}) {
    ::sigaction(number, &action, nullptr);
  }
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  action.sa_sigaction = on_dump_signal;
  ::sigaction(dump_signal(), &action, nullptr);
}

void abort_with_cause(const char* cause) noexcept {
  crash_cause = cause;
  std::abort();
}

void dump_thread(pthread_t thread, const char* cause) noexcept {
  dump_cause = cause;
  if (crash_settings != nullptr) ::pthread_kill(thread, dump_signal());
}

void abort_thread(pthread_t thread, const char* cause) noexcept {
  crash_cause = cause;
  ::pthread_kill(thread, SIGABRT);
}

std::string build_id() {
  const char* image = reinterpret_cast<const char*>(&__ehdr_start);
  const std::span segments(reinterpret_cast<const ElfW(Phdr)*>(image + __ehdr_start.e_phoff),
                           __ehdr_start.e_phnum);
  for (const ElfW(Phdr) & segment : segments) {
    if (segment.p_type != PT_NOTE) continue;
    const std::size_t align = std::max<std::size_t>(segment.p_align, 4);
    const auto padded = [align](std::size_t n) { return (n + align - 1) / align * align; };
    const char* notes = reinterpret_cast<const char*>(load_bias() + segment.p_vaddr);  // NOLINT
    for (std::size_t at = 0; at + sizeof(ElfW(Nhdr)) <= segment.p_memsz;) {
      const auto* note = reinterpret_cast<const ElfW(Nhdr)*>(notes + at);
      const std::size_t content = padded(at + sizeof *note + note->n_namesz);
      if (note->n_type == NT_GNU_BUILD_ID) return to_hex({notes + content, note->n_descsz});
      at = padded(content + note->n_descsz);
    }
  }
  return "";
}

CrashReport parse_crash_report(std::string_view text) {
  CrashReport out;
  Subject& s = out.subject;
  const std::pair<std::string_view, std::string*> fields[] = {
      {"build-id: ", &out.build_id}, {"cause: ", &out.cause},
      {"component: ", &s.component}, {"operation: ", &s.operation},
      {"resource: ", &s.resource},   {"namespace: ", &s.ns},
      {"name: ", &s.name},           {"uid: ", &s.uid}};
  for (const std::string_view line : split(text, '\n')) {
    for (const auto& [prefix, value] : fields) {
      if (line.starts_with(prefix)) *value = decode_field(line.substr(prefix.size()));
    }
  }
  return out;
}

}  // namespace skiff
