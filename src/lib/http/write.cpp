#include "write.hpp"

#include <zlib.h>

#include "skiff/lib/base/text.hpp"

#include "skiff/lib/base/memory.hpp"

namespace skiff::http {
namespace {

// The level kube-apiserver uses: good compression for little CPU time.
constexpr int kGzipLevel = 1;
constexpr std::size_t kMinGzipBytes = 128 * 1024;  // as kube-apiserver

bool is_framing(std::string_view name) noexcept {
  return iequals(name, "Content-Length") || iequals(name, "Transfer-Encoding") ||
         iequals(name, "Connection");
}

// A line break in a value would allow header injection.
void append_safely(std::string& out, std::string_view text) {
  out += text;
  const auto is_unsafe = [](char c) { return c == '\r' || c == '\n' || c == '\0'; };
  std::replace_if(out.end() - std::ssize(text), out.end(), is_unsafe, ' ');
}

void append_fields(std::string& out, const Headers& headers, const Framing& framing) {
  for (const Headers::Field& f : headers) {
    if (is_framing(f.name)) continue;
    append_safely(out, f.name);
    out += ": ";
    append_safely(out, f.value);
    out += "\r\n";
  }
  if (framing.chunked) {
    out += "Transfer-Encoding: chunked\r\n";
  } else if (framing.length_known) {
    out += "Content-Length: ";
    out += fmt::to_string(framing.length);
    out += "\r\n";
  }
  if (!framing.connection.empty()) {
    out += "Connection: ";
    out += framing.connection;
    out += "\r\n";
  }
  out += "\r\n";
}

}  // namespace

std::string response_head(int status, const Headers& headers, const Framing& framing,
                          std::string_view date_line) {
  std::string out;
  out.reserve(256);
  out += "HTTP/1.1 ";
  out += fmt::to_string(status);
  out += ' ';
  out += reason_of(status);
  out += "\r\n";
  out += date_line;
  append_fields(out, headers, framing);
  return out;
}

std::string request_head(std::string_view method, std::string_view target, const Headers& headers,
                         const Framing& framing) {
  std::string out;
  out.reserve(256);
  out += method;
  out += ' ';
  out += target;
  out += " HTTP/1.1\r\n";
  append_fields(out, headers, framing);
  return out;
}

std::string chunk_head(std::size_t size) { return fmt::format("{:x}\r\n", size); }

std::string http_date(WallTime time) {
  static constexpr const char* kDays[] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
  static constexpr const char* kMonths[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                            "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
  const auto day = std::chrono::floor<std::chrono::days>(time);
  const std::chrono::year_month_day date(day);
  const std::chrono::hh_mm_ss clock(std::chrono::floor<std::chrono::seconds>(time - day));
  return fmt::format(
      "{}, {:02} {} {:04} {:02}:{:02}:{:02} GMT", kDays[std::chrono::weekday(day).c_encoding()],
      static_cast<unsigned>(date.day()), kMonths[static_cast<unsigned>(date.month()) - 1],
      static_cast<int>(date.year()), clock.hours().count(), clock.minutes().count(),
      clock.seconds().count());
}

bool accepts_gzip(const Headers& headers) noexcept {
  for (const Headers::Field& f : headers) {
    if (!iequals(f.name, "Accept-Encoding")) continue;
    std::string_view rest = f.value;
    while (!rest.empty()) {
      std::string_view weight = next_token(rest, ',');
      if (!iequals(trim(next_token(weight, ';')), "gzip")) continue;
      weight = trim(weight);
      // "q=0", "q=0.0" and so on refuse the coding.
      const bool refused = (weight.starts_with("q=0") || weight.starts_with("Q=0")) &&
                           weight.find_first_of("123456789") == std::string_view::npos;
      return !refused;
    }
  }
  return false;
}

std::string gzip(const Buffers& body) {
  z_stream z{};
  constexpr int kGzipWindow = 15 + 16;  // largest window, gzip wrapping
  SKIFF_ENSURE(deflateInit2(&z, kGzipLevel, Z_DEFLATED, kGzipWindow, 8, Z_DEFAULT_STRATEGY) == Z_OK,
               "failed to initialize zlib");
  std::string out(total_size(body) / 4 + 4096, '\0');
  std::size_t used = 0;
  const auto deflate_all = [&](int flush) {
    for (;;) {
      if (used == out.size()) out.resize(out.size() * 2);
      const std::size_t capacity = std::min<std::size_t>(out.size() - used, UINT32_MAX);
      z.next_out = reinterpret_cast<Bytef*>(out.data() + used);
      z.avail_out = static_cast<uInt>(capacity);
      const int state = deflate(&z, flush);
      used = z.total_out;
      if (flush == Z_FINISH ? state == Z_STREAM_END : z.avail_in == 0 && z.avail_out > 0) return;
    }
  };
  // zlib is ten times slower for data without repetitions, such as Helm's release Secrets. So the
  // input that follows a block which hardly shrank is stored without compression.
  constexpr std::size_t kSliceBytes = 4096, kStoredBytes = 512 * 1024;
  bool storing = false;
  std::size_t input = 0, block_begin = 0;
  for (const Buffer& b : body) {
    for (std::size_t at = 0; at < b.size(); at += kSliceBytes) {
      const std::string_view piece = b.bytes().substr(at, kSliceBytes);
      z.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(piece.data()));  // NOLINT: only read
      z.avail_in = static_cast<uInt>(piece.size());
      deflate_all(Z_NO_FLUSH);
      input += piece.size();
      if (storing ? input < kStoredBytes : used - block_begin < kSliceBytes) continue;
      if (storing || used - block_begin > input / 5 * 3) {
        deflate_all(Z_BLOCK);  // so that deflateParams() needs no space
        storing = !storing;
        deflateParams(&z, storing ? Z_NO_COMPRESSION : kGzipLevel, Z_DEFAULT_STRATEGY);
        used = z.total_out;
      }
      input = 0;
      block_begin = used;
    }
  }
  deflate_all(Z_FINISH);
  deflateEnd(&z);
  out.resize(used);
  return out;
}

bool should_compress(const Response& response) noexcept {
  // The plain body shares the store's memory, but its compressed copy does not.
  const std::size_t size = total_size(response.body);
  return response.compressible && size > kMinGzipBytes && size < MemoryMonitor::available() / 32 &&
         !response.headers.has("Content-Encoding");
}

Task<void> compress(BlockingPool* pool, Response* response) {
  Buffers body = std::move(response->body);
  std::string compressed = co_await pool->run([body = std::move(body)] { return gzip(body); });
  response->body.clear();
  response->body.emplace_back(std::move(compressed));
  response->headers.set("Content-Encoding", "gzip");
  response->headers.add("Vary", "Accept-Encoding");
}

}  // namespace skiff::http
