#include "skiff/lib/base/terminal.hpp"

#include <unistd.h>

#include <utility>

#include "skiff/lib/base/result.hpp"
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

struct EscapedStream {
  std::FILE* escaped = nullptr;
  std::FILE* original = nullptr;
  ControlEscaper escaper;
};
EscapedStream g_escaped_streams[2];

bool write_and_flush(std::FILE* stream, std::string_view bytes) {
  return std::fwrite(bytes.data(), 1, bytes.size(), stream) == bytes.size() &&
         std::fflush(stream) == 0;
}

std::FILE* open_escaped(EscapedStream& stream, std::FILE* original, int buffering) {
  cookie_io_functions_t functions{};
  functions.write = [](void* cookie, const char* data, std::size_t size) -> ssize_t {
    EscapedStream& to = *static_cast<EscapedStream*>(cookie);
    const bool written = write_and_flush(to.original, to.escaper.escape({data, size}));
    return written ? static_cast<ssize_t>(size) : 0;
  };
  stream.original = original;
  stream.escaped = ::fopencookie(&stream, "w", functions);
  SKIFF_ENSURE(stream.escaped != nullptr, "failed to allocate an output stream");
  std::setvbuf(stream.escaped, nullptr, buffering, BUFSIZ);
  return stream.escaped;
}

}  // namespace

std::string escape_controls(std::string_view text) {
  ControlEscaper escaper;
  std::string out = escaper.escape(text);
  out += escaper.rest();
  return out;
}

void escape_standard_streams() {
  // glibc documents these two as variables that can be assigned.
  stdout = open_escaped(g_escaped_streams[0], stdout, _IOLBF);
  stderr = open_escaped(g_escaped_streams[1], stderr, _IONBF);
}

bool write_unescaped(std::FILE* stream, std::string_view bytes) {
  for (const EscapedStream& known : g_escaped_streams) {
    if (known.escaped == stream) {
      return std::fflush(stream) == 0 && write_and_flush(known.original, bytes);
    }
  }
  return write_and_flush(stream, bytes);
}

bool write_data(std::string_view bytes) {
  return ::isatty(STDOUT_FILENO) ? write_and_flush(stdout, bytes) : write_unescaped(stdout, bytes);
}

}  // namespace skiff
