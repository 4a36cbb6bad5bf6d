#include "write.hpp"

#include <libdeflate.h>

#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/text.hpp"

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
void append_field(std::string& out, const Headers::Field& field) {
  const auto safe = [](char c) { return c == '\r' || c == '\n' || c == '\0' ? ' ' : c; };
  constexpr std::string_view kSeparator = ": ", kEnd = "\r\n";
  const auto start = std::ssize(out);
  out.append(field.name.size() + kSeparator.size() + field.value.size() + kEnd.size(), ' ');
  auto at = std::ranges::transform(field.name, out.begin() + start, safe).out;
  at = std::ranges::copy(kSeparator, at).out;
  std::ranges::copy(kEnd, std::ranges::transform(field.value, at, safe).out);
}

void append_fields(std::string& out, const Headers& headers, const Framing& framing) {
  for (const Headers::Field& f : headers) {
    if (!is_framing(f.name)) append_field(out, f);
  }
  if (framing.chunked) {
    out += "Transfer-Encoding: chunked\r\n";
  } else if (framing.length_known) {
    out.append("Content-Length: ").append(fmt::to_string(framing.length)).append("\r\n");
  }
  if (!framing.connection.empty())
    out.append("Connection: ").append(framing.connection).append("\r\n");
  out += "\r\n";
}

std::string gzip_at(int level, std::string_view in) {
  const std::unique_ptr<libdeflate_compressor, decltype(&libdeflate_free_compressor)> state(
      libdeflate_alloc_compressor(level), libdeflate_free_compressor);
  if (!state) throw std::bad_alloc();
  const std::size_t bound = libdeflate_gzip_compress_bound(state.get(), in.size());
  const auto out = std::make_unique_for_overwrite<char[]>(bound);  // most pages stay untouched
  return {out.get(), libdeflate_gzip_compress(state.get(), in.data(), in.size(), out.get(), bound)};
}

}  // namespace

std::string response_head(int status, const Headers& headers, const Framing& framing,
                          std::string_view date_line) {
  std::string out;
  out.reserve(256);
  out.append("HTTP/1.1 ").append(fmt::to_string(status)).append(" ").append(reason_of(status));
  append_fields(out.append("\r\n").append(date_line), headers, framing);
  return out;
}

std::string request_head(std::string_view method, std::string_view target, const Headers& headers,
                         const Framing& framing) {
  std::string out;
  out.reserve(256);
  out.append(method).append(" ").append(target).append(" HTTP/1.1\r\n");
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
  // Data without repetitions, such as Helm's release Secrets, takes ten times as long to shrink by
  // only a quarter. So it is stored as it is.
  constexpr std::size_t kSamples = 8, kSampleBytes = 2048;
  const std::string in = join(body);
  std::string sample;
  for (std::size_t i = 0; i < kSamples; ++i)
    sample.append(in, in.size() / kSamples * i, std::min(kSampleBytes, in.size() / kSamples));
  const bool shrinks = gzip_at(kGzipLevel, sample).size() < sample.size() / 5 * 3;
  return gzip_at(shrinks ? kGzipLevel : 0, in);
}

std::string gunzip(std::string_view compressed) {
  const std::unique_ptr<libdeflate_decompressor, decltype(&libdeflate_free_decompressor)> state(
      libdeflate_alloc_decompressor(), libdeflate_free_decompressor);
  if (!state) throw std::bad_alloc();
  std::uint32_t size = 0;  // little-endian, like every target
  compressed.copy(reinterpret_cast<char*>(&size), sizeof size, compressed.size() - sizeof size);
  std::string out(size, '\0');
  const auto result = libdeflate_gzip_decompress(state.get(), compressed.data(), compressed.size(),
                                                 out.data(), size, nullptr);
  SKIFF_ENSURE(result == LIBDEFLATE_SUCCESS, "failed to decompress the result of gzip()");
  return out;
}

bool should_compress(const Response& response) noexcept {
  // The plain body shares the store's memory, but its compressed copy does not.
  const std::size_t size = total_size(response.body);
  return response.compressible && size > kMinGzipBytes && size < MemoryMonitor::available() / 64 &&
         !response.headers.has("Content-Encoding");
}

Task<void> compress(BlockingPool* pool, Response* response) {
  Buffers body = std::move(response->body);
  std::string compressed = co_await pool->run([body = std::move(body)] { return gzip(body); });
  response->body = {std::move(compressed)};
  response->headers.set("Content-Encoding", "gzip");
  response->headers.add("Vary", "Accept-Encoding");
}

}  // namespace skiff::http
