#include "image/gzip.hpp"

#include <libdeflate.h>

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <random>
#include <span>
#include <string>
#include <string_view>

#include "image/digest.hpp"
#include "image/inflater.hpp"
#include "image/layer.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/text.hpp"
#include "support/source_path.hpp"

namespace gzip_test {

using namespace skiff;
using namespace skiff::runtime;

namespace {

using MakeInflater = std::unique_ptr<Inflater> (*)();

// The source gives `piece` bytes at a time, and then `end` if there is one.
Result<std::string> gunzip(MakeInflater make, std::string_view file, std::size_t piece,
                           const Error* end = nullptr) {
  const ByteSource source = [&]() -> Result<std::span<const char>> {
    if (file.empty() && end != nullptr) return *end;
    const std::span<const char> bytes(file.substr(0, piece));
    file.remove_prefix(bytes.size());
    return bytes;
  };
  GzipReader reader(source, make());
  for (std::string out;;) {
    SKIFF_TRY(const auto bytes, reader.read());
    if (bytes.empty()) return out;
    out.append(bytes.data(), bytes.size());
  }
}

std::string gzip(std::string_view content, int level) {
  const std::unique_ptr<libdeflate_compressor, decltype(&libdeflate_free_compressor)> state(
      libdeflate_alloc_compressor(level), libdeflate_free_compressor);
  std::string out(libdeflate_gzip_compress_bound(state.get(), content.size()), '\0');
  out.resize(libdeflate_gzip_compress(state.get(), content.data(), content.size(), out.data(),
                                      out.size()));
  return out;
}

// Noise, and repetitions of every length at near and far distances.
std::string repetitive(std::size_t size) {
  std::minstd_rand random(1);
  std::string out;
  while (out.size() < size) {
    for (auto n = 1 + random() % 60; n > 0; --n) out += static_cast<char>(random());
    const std::size_t range = random() % 2 == 0 ? 40 : 32U << 10U;
    const std::size_t distance = 1 + random() % std::min(out.size(), range);
    for (auto n = random() % 300; n > 0; --n) out += out[out.size() - distance];
  }
  return out;
}

}  // namespace

// Except that ISA-L accepts incomplete codes (tests/upstream/differences.md).
TEST_CASE("gzip is read as in Go") {
  const MakeInflater make = GENERATE(&make_inflater, &make_zlib_inflater);
  const char* other = std::getenv("SKIFF_GZIP_FILES");
  std::ifstream in(other ? other
                         : test::source_path("tests/unit/node/runtime/image/testdata/gzip.txt"));
  std::size_t number = 0;
  for (std::string line; std::getline(in, line); ++number) {
    std::string_view fields = line;
    const std::string oddity(next_token(fields, '|'));
    const std::string file = *base64_decode(next_token(fields, '|'));
    for (const std::size_t piece : {1 + number % 40, file.size()}) {
      const auto content = gunzip(make, file, piece);
      const std::string cause = content ? "" : content.error().message;
      CAPTURE(number, oddity, piece, cause);
      if (content && make != make_zlib_inflater && oddity.starts_with("incomplete")) continue;
      CHECK((content ? sha256_hex(*content).substr(0, 8) : "refused") == std::string(fields));
    }
  }
  CHECK(number > 0);
}

TEST_CASE("gzip files may be larger than the buffers") {
  const MakeInflater make = GENERATE(&make_inflater, &make_zlib_inflater);
  const std::string content = repetitive(700'000);
  for (const int level : {0, 1}) {
    const std::string file = gzip(content, level);
    for (const std::size_t piece : {std::size_t{1000}, 2 * file.size()}) {
      CAPTURE(level, piece);
      const auto twice = gunzip(make, file + file, piece);
      CHECK((twice && *twice == content + content));
    }
  }
}

TEST_CASE("gzip files that end early are refused") {
  const MakeInflater make = GENERATE(&make_inflater, &make_zlib_inflater);
  for (const int level : {0, 6}) {
    const std::string file = gzip(repetitive(200), level);
    for (std::size_t size = 1; size < file.size(); ++size) {
      CAPTURE(level, size);
      CHECK(!gunzip(make, std::string_view(file).substr(0, size), size));
    }
  }
}

TEST_CASE("gzip reports the error of its source") {
  const MakeInflater make = GENERATE(&make_inflater, &make_zlib_inflater);
  const Error lost = unavailable("the connection was lost");
  const std::string file = gzip(repetitive(2000), 6);
  for (const std::size_t size : {std::size_t{5}, file.size() / 2, file.size()}) {
    const auto content = gunzip(make, std::string_view(file).substr(0, size), 100, &lost);
    REQUIRE(!content);
    CHECK(content.error().message == lost.message);
  }
}

}  // namespace gzip_test
