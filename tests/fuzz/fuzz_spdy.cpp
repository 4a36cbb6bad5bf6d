// Fuzzes SPDY frames: the result does not depend on how the input is split, and stays bounded.
#include <string>

#include "fuzz.hpp"
#include "streaming/spdy_frames.hpp"

using namespace skiff;
using namespace skiff::http;

namespace {

std::string describe(std::string_view bytes, std::size_t piece) {
  spdy::Decoder decoder;
  std::string out;
  std::size_t from = 0;
  for (std::size_t shown = 0; shown < bytes.size();) {
    shown = std::min(bytes.size(), shown + piece);
    for (;;) {
      std::string_view rest = bytes.substr(from, shown - from);
      const std::size_t before = rest.size();
      const auto frame = decoder.next(rest);
      SKIFF_ASSERT(rest.size() <= before, "a decoder only takes");
      from += before - rest.size();
      if (!frame) return out + "!";
      if (!*frame) break;
      const spdy::Frame& f = **frame;
      std::size_t decoded = 0;
      for (const Headers::Field& h : f.headers) decoded += h.name.size() + h.value.size();
      SKIFF_ASSERT(f.headers.size() <= spdy::Decoder::kMaxHeaders &&
                       decoded <= spdy::Decoder::kMaxHeaderBytes,
                   "headers are bounded");
      if (f.type == spdy::FrameType::data) {
        out += f.data;
        if (f.last) out += '|';
        continue;
      }
      out += '[' + std::to_string(static_cast<int>(f.type)) + ' ' + std::to_string(f.stream);
      for (const Headers::Field& h : f.headers) out += ' ' + h.name + '=' + h.value;
      out += ']';
    }
    SKIFF_ASSERT(shown - from <= spdy::Decoder::kMaxControl + 8, "what waits is bounded");
  }
  return out;
}

const std::string& conversation() {
  static const std::string bytes = [] {
    Headers headers;
    headers.add("streamtype", "data");
    headers.add("port", "80");
    spdy::Encoder encoder;
    std::string out = encoder.syn_stream(1, headers, false);
    out += spdy::Encoder::data_head(1, 5, true) + "hello" + encoder.syn_stream(3, headers, true);
    return out + spdy::Encoder::ping(1) + spdy::Encoder::rst_stream(3, spdy::kCancel) +
           spdy::Encoder::go_away(3);
  }();
  return bytes;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  const std::string whole = describe(bytes, std::max<std::size_t>(size, 1));
  SKIFF_ASSERT(whole == describe(bytes, 1), "pieces do not count");
  SKIFF_ASSERT(whole == describe(bytes, 7), "pieces do not count");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string_view seeds[] = {conversation(),
                                           std::string_view(conversation()).substr(0, 40)};
  return seeds;
}
