#include "streaming/spdy_frames.hpp"

#include <zlib.h>

#include "skiff/lib/base/text.hpp"

namespace skiff::http::spdy {
namespace {

constexpr std::size_t kFrameHeaderBytes = 8;
constexpr std::uint16_t kVersion = 3;
constexpr std::uint32_t kStreamBits = 0x7fffffff;
constexpr std::uint8_t kFin = 1;

void put16(std::string& out, std::uint32_t value) {
  out += static_cast<char>(value >> 8U);
  out += static_cast<char>(value);
}
void put32(std::string& out, std::uint32_t value) {
  put16(out, value >> 16U);
  put16(out, value);
}

std::uint32_t big_endian(std::string_view bytes) {
  std::uint32_t value = 0;
  for (const char c : bytes) value = value << 8U | static_cast<unsigned char>(c);
  return value;
}

// Takes four bytes off the front; the caller has checked the length.
std::uint32_t take32(std::string_view& bytes) {
  const std::uint32_t value = big_endian(bytes.substr(0, 4));
  bytes.remove_prefix(4);
  return value;
}

Error malformed(std::string_view what) {
  return {Code::bad_request, "malformed SPDY frame: " + std::string(what)};
}

std::string control_head(FrameType type, std::uint8_t flags, std::size_t size) {
  std::string out;
  put16(out, 0x8000U | kVersion);
  put16(out, static_cast<std::uint16_t>(type));
  put32(out, static_cast<std::uint32_t>(flags) << 24U | static_cast<std::uint32_t>(size));
  return out;
}

// The dictionary's words, each of which is preceded by its length in four bytes.
constexpr std::string_view kWords =
    "options head post put delete trace accept accept-charset accept-encoding accept-language "
    "accept-ranges age allow authorization cache-control connection content-base content-encoding "
    "content-language content-length content-location content-md5 content-range content-type date "
    "etag expect expires from host if-match if-modified-since if-none-match if-range "
    "if-unmodified-since last-modified location max-forwards pragma proxy-authenticate "
    "proxy-authorization range referer retry-after server te trailer transfer-encoding upgrade "
    "user-agent vary via warning www-authenticate method get status 200_OK version HTTP/1.1 url "
    "public set-cookie keep-alive origin";
// The rest of the dictionary, verbatim.
constexpr std::string_view kRest =
    "100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505"
    "203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request"
    "401 Unauthorized403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented"
    "503 Service UnavailableJan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 "
    "Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMTchunked,text/html,image/png,image/jpg,image/gif,"
    "application/xml,application/xhtml+xml,text/plain,text/javascript,publicprivatemax-age="
    "gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.";

const Bytef* bytes_of(std::string_view text) { return reinterpret_cast<const Bytef*>(text.data()); }

}  // namespace

const std::string& dictionary() {
  static const std::string text = [] {
    std::string out;
    std::string_view dictionary_text = kWords;
    while (!dictionary_text.empty()) {
      std::string word(next_token(dictionary_text, ' '));
      std::replace(word.begin(), word.end(), '_', ' ');
      put32(out, static_cast<std::uint32_t>(word.size()));
      out += word;
    }
    return out.append(kRest);
  }();
  return text;
}

Inflater::Inflater() : stream_(std::make_unique<z_stream_s>()) {
  SKIFF_ENSURE(inflateInit(stream_.get()) == Z_OK, "failed to initialize zlib");
}

Inflater::~Inflater() { inflateEnd(stream_.get()); }

Result<std::string> Inflater::inflate(std::string_view block, std::size_t limit) {
  z_stream& z = *stream_;
  z.next_in = const_cast<Bytef*>(bytes_of(block));  // NOLINT: only read
  z.avail_in = static_cast<uInt>(block.size());
  std::string out;
  char buffer[4096];
  for (;;) {
    z.next_out = reinterpret_cast<Bytef*>(buffer);
    z.avail_out = sizeof buffer;
    const int state = ::inflate(&z, Z_SYNC_FLUSH);
    out.append(buffer, sizeof buffer - z.avail_out);
    if (out.size() > limit) return malformed("its headers are too long");
    if (state == Z_NEED_DICT) {
      const std::string& dictionary_text = dictionary();
      if (inflateSetDictionary(&z, bytes_of(dictionary_text),
                               static_cast<uInt>(dictionary_text.size())) != Z_OK) {
        return malformed("its headers use another dictionary");
      }
      continue;
    }
    // Z_BUF_ERROR: all input is consumed and no output is pending.
    if (state != Z_OK && state != Z_BUF_ERROR)
      return malformed("its headers cannot be decompressed");
    if (z.avail_in == 0 && z.avail_out > 0) return out;
    if (state == Z_BUF_ERROR) return malformed("its headers cannot be decompressed");
  }
}

Result<Headers> Decoder::headers(std::string_view block) {
  SKIFF_TRY(const std::string text, inflater_.inflate(block, kMaxHeaderBytes));
  std::string_view rest = text;
  const auto take_text = [&rest]() -> std::optional<std::string_view> {
    if (rest.size() < 4) return std::nullopt;
    const std::uint32_t size = take32(rest);
    if (size > rest.size()) return std::nullopt;
    const std::string_view taken = rest.substr(0, size);
    rest.remove_prefix(size);
    return taken;
  };
  if (rest.size() < 4) return malformed("it has no headers");
  const std::uint32_t count = take32(rest);
  if (count > kMaxHeaders) return malformed("it has too many headers");
  Headers out;
  std::size_t bytes = 0;
  for (std::uint32_t i = 0; i < count; ++i) {
    const auto name = take_text();
    auto value = name ? take_text() : std::nullopt;
    if (!value || name->empty()) return malformed("its headers are truncated");
    while (!value->empty()) {  // several values of one name are divided by a zero byte
      const std::string_view one = next_token(*value, '\0');
      bytes += name->size() + one.size();
      if (out.size() == kMaxHeaders) return malformed("it has too many headers");
      if (bytes > kMaxHeaderBytes) return malformed("its headers are too long");
      out.add(std::string(*name), std::string(one));
    }
  }
  return out;
}

std::optional<Frame> Decoder::data(std::string_view& input) {
  if (input.empty() && data_left_ > 0) return std::nullopt;
  Frame frame;
  frame.stream = data_stream_;
  frame.data = input.substr(0, data_left_);
  input.remove_prefix(frame.data.size());
  data_left_ -= static_cast<std::uint32_t>(frame.data.size());
  in_data_ = data_left_ > 0;
  frame.last = data_last_ && !in_data_;
  return frame;
}

Result<std::optional<Frame>> Decoder::control(std::uint16_t type, std::uint8_t flags,
                                              std::string_view body) {
  Frame frame;
  frame.type = static_cast<FrameType>(type);
  frame.last = (flags & kFin) != 0;
  std::size_t fixed = 0;  // bytes before the headers
  switch (frame.type) {
    case FrameType::syn_stream:
      fixed = 10;
      break;
    case FrameType::syn_reply:
    case FrameType::headers:
    case FrameType::ping:
      fixed = 4;
      break;
    case FrameType::rst_stream:
    case FrameType::go_away:
      fixed = 8;
      break;
    default:
      return std::optional<Frame>();  // SETTINGS and WINDOW_UPDATE are ignored
  }
  if (body.size() < fixed) return malformed("it is too short");
  const bool is_ping = frame.type == FrameType::ping;
  frame.stream = big_endian(body.substr(0, 4)) & (is_ping ? UINT32_MAX : kStreamBits);
  if (frame.type == FrameType::rst_stream || frame.type == FrameType::go_away) {
    frame.status = big_endian(body.substr(4, 4));
  } else if (!is_ping) {
    SKIFF_TRY(frame.headers, headers(body.substr(fixed)));
  }
  return std::optional<Frame>(std::move(frame));
}

Result<std::optional<Frame>> Decoder::next(std::string_view& input) {
  while (!in_data_) {
    if (input.size() < kFrameHeaderBytes) return std::optional<Frame>();
    const std::uint32_t first = big_endian(input.substr(0, 4));
    const std::uint32_t second = big_endian(input.substr(4, 4));
    const auto flags = static_cast<std::uint8_t>(second >> 24U);
    const std::size_t size = second & 0xffffffU;
    if ((first & ~kStreamBits) == 0) {
      input.remove_prefix(kFrameHeaderBytes);
      in_data_ = true;
      data_stream_ = first;
      data_left_ = static_cast<std::uint32_t>(size);
      data_last_ = (flags & kFin) != 0;
      break;
    }
    if ((first >> 16U & 0x7fffU) != kVersion) return malformed("it is not of version 3");
    if (size > kMaxControl) return malformed("it is too long");
    if (input.size() < kFrameHeaderBytes + size) return std::optional<Frame>();
    const std::string_view body = input.substr(kFrameHeaderBytes, size);
    input.remove_prefix(kFrameHeaderBytes + size);
    SKIFF_TRY(auto frame, control(static_cast<std::uint16_t>(first), flags, body));
    if (frame) return frame;
  }
  return data(input);
}

Encoder::Encoder() : stream_(std::make_unique<z_stream_s>()) {
  const std::string& dictionary_text = dictionary();
  // Headers are few and short here: a small window and memory level suffice.
  const int started =
      deflateInit2(stream_.get(), Z_BEST_SPEED, Z_DEFLATED, 11, 1, Z_DEFAULT_STRATEGY);
  SKIFF_ENSURE(started == Z_OK, "failed to initialize zlib");
  deflateSetDictionary(stream_.get(), bytes_of(dictionary_text),
                       static_cast<uInt>(dictionary_text.size()));
}

Encoder::~Encoder() { deflateEnd(stream_.get()); }

std::string Encoder::compress(const Headers& headers) {
  std::string plain;
  put32(plain, static_cast<std::uint32_t>(headers.size()));
  for (const Headers::Field& f : headers) {
    put32(plain, static_cast<std::uint32_t>(f.name.size()));
    plain += lower(f.name);
    put32(plain, static_cast<std::uint32_t>(f.value.size()));
    plain += f.value;
  }
  z_stream& z = *stream_;
  std::string out(deflateBound(&z, plain.size()) + 64, '\0');
  z.next_in = reinterpret_cast<Bytef*>(plain.data());
  z.avail_in = static_cast<uInt>(plain.size());
  z.next_out = reinterpret_cast<Bytef*>(out.data());
  z.avail_out = static_cast<uInt>(out.size());
  deflate(&z, Z_SYNC_FLUSH);
  SKIFF_ENSURE(z.avail_in == 0 && z.avail_out > 0, "the compression buffer is too small");
  out.resize(out.size() - z.avail_out);
  return out;
}

std::string Encoder::syn_stream(std::uint32_t stream, const Headers& headers, bool last) {
  const std::string block = compress(headers);
  std::string out = control_head(FrameType::syn_stream, last ? kFin : 0, 10 + block.size());
  put32(out, stream);
  put32(out, 0);  // belongs to no other stream
  put16(out, 0);  // priority and credential slot
  return out + block;
}

std::string Encoder::syn_reply(std::uint32_t stream, const Headers& headers) {
  const std::string block = compress(headers);
  std::string out = control_head(FrameType::syn_reply, 0, 4 + block.size());
  put32(out, stream);
  return out + block;
}

std::string Encoder::data_head(std::uint32_t stream, std::size_t size, bool last) {
  std::string out;
  put32(out, stream);
  put32(out, (last ? 1U << 24U : 0U) | static_cast<std::uint32_t>(size));
  return out;
}

std::string Encoder::rst_stream(std::uint32_t stream, std::uint32_t status) {
  std::string out = control_head(FrameType::rst_stream, 0, 8);
  put32(out, stream);
  put32(out, status);
  return out;
}

std::string Encoder::ping(std::uint32_t number) {
  std::string out = control_head(FrameType::ping, 0, 4);
  put32(out, number);
  return out;
}

std::string Encoder::go_away(std::uint32_t last_stream) {
  std::string out = control_head(FrameType::go_away, 0, 8);
  put32(out, last_stream);
  put32(out, 0);  // status OK
  return out;
}

}  // namespace skiff::http::spdy
