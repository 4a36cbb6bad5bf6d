#include "skiff/lib/base/terminal.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <memory>
#include <utility>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff {
namespace {

// Works on a stream, whose pieces may end within a UTF-8 sequence.
class ControlEscaper {
 public:
  std::string escape(std::string_view piece) {
    std::string out;
    out.reserve(piece.size());
    for (const char c : piece) append(out, c);
    return out;
  }
  // What was held back at the end of the text.
  std::string_view rest() const { return held_c2_ ? "\xc2" : ""; }

 private:
  void append(std::string& out, char c) {
    const auto byte = static_cast<unsigned char>(c);
    const bool c1 = byte >= 0x80 && byte < 0xa0;
    bool continues = byte >= 0x80 && byte < 0xc0 && missing_ > 0;
    missing_ = continues ? missing_ - 1 : byte >= 0xf0 ? 3 : byte >= 0xe0 ? 2 : byte >= 0xc2;
    // U+0080 to U+009F are encoded as C2 80 to C2 9F.
    if (std::exchange(held_c2_, byte == 0xc2)) {
      if (c1) continues = false;
      if (!c1) out += '\xc2';
    }
    if (held_c2_) return;
    if (byte == 0x7f || (c1 && !continues)) {
      out += "\\u00" + to_hex(std::string_view(&c, 1));
    } else if (c == '\r') {
      out += "\\r";
    } else if (byte < 0x20 && c != '\n' && c != '\t') {
      out += '^';
      out += static_cast<char>(byte + '@');
    } else {
      out += c;
    }
  }

  int missing_ = 0;  // continuation bytes of the current sequence
  bool held_c2_ = false;
};

class StandardStream {
 public:
  explicit StandardStream(int fd) : fd_(fd) {}

  std::FILE* open_escaped(int buffering) {
    cookie_io_functions_t functions{};
    functions.write = [](void* cookie, const char* data, std::size_t size) -> ssize_t {
      StandardStream& to = *static_cast<StandardStream*>(cookie);
      to.write(to.escaper_.escape({data, size}));
      return static_cast<ssize_t>(size);
    };
    std::FILE* file = ::fopencookie(this, "w", functions);
    SKIFF_ENSURE(file != nullptr, "failed to allocate an output stream");
    std::setvbuf(file, nullptr, buffering, BUFSIZ);
    return file;
  }

  void write(std::string_view bytes) {
    const bool is_output = fd_ == STDOUT_FILENO;
    // Data must not continue after a gap. Messages may.
    if (is_output && !result_) return;
    const Result<void> written = files::write_all(
        fd_, bytes, is_output ? "to the standard output" : "to the standard error");
    if (!written) result_ = unavailable(written.error().message);
  }
  Result<void> result() const { return result_; }

 private:
  int fd_;
  ControlEscaper escaper_;
  Result<void> result_;
};

// Guarded by the lock of `file`. Never destroyed, because exit() flushes after the destructors.
StandardStream& standard_stream(std::FILE* file) {
  static auto* const output = new StandardStream(STDOUT_FILENO);
  static auto* const error = new StandardStream(STDERR_FILENO);
  return file == stdout ? *output : *error;
}

std::unique_ptr<std::FILE, void (*)(std::FILE*)> lock_stream(std::FILE* file) {
  ::flockfile(file);
  return {file, ::funlockfile};
}

// The next file or socket would take the number of a closed stream, and receive its output. Writes
// to a closed standard output still fail.
void reserve_standard_descriptors() {
  for (const int fd : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(fd, F_GETFD) < 0) ::open("/dev/null", fd == STDERR_FILENO ? O_WRONLY : O_RDONLY);
  }
}

}  // namespace

std::string escape_controls(std::string_view text) {
  ControlEscaper escaper;
  std::string out = escaper.escape(text);
  out += escaper.rest();
  return out;
}

void escape_standard_streams() {
  reserve_standard_descriptors();
  // glibc documents these two as variables that can be assigned.
  stdout = standard_stream(stdout).open_escaped(_IOLBF);
  stderr = standard_stream(stderr).open_escaped(_IONBF);
}

void write_unescaped(std::FILE* stream, std::string_view bytes) {
  const auto lock = lock_stream(stream);
  std::fflush(stream);
  standard_stream(stream).write(bytes);
}

void write_data(std::string_view bytes) {
  if (::isatty(STDOUT_FILENO) != 1) return write_unescaped(stdout, bytes);
  std::fwrite(bytes.data(), 1, bytes.size(), stdout);
  std::fflush(stdout);
}

Result<void> flush_output(std::FILE* stream) {
  const auto lock = lock_stream(stream);
  // Helper processes keep the streams of the C library.
  if (std::fflush(stream) != 0 || std::ferror(stream) != 0) {
    return unavailable("failed to write the output");
  }
  return standard_stream(stream).result();
}

}  // namespace skiff
