// Decompresses DEFLATE (RFC 1951) with the library that is fastest on this architecture.
#pragma once

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

Error gzip_error(std::string_view cause);

class Inflater {
 public:
  struct Step {
    std::size_t consumed = 0, produced = 0;
    bool has_ended = false;
    std::string excess;  // at the end: the consumed bytes that follow the stream, at most 8
  };

  Inflater() = default;
  Inflater(const Inflater&) = delete;
  Inflater& operator=(const Inflater&) = delete;
  virtual ~Inflater() = default;

  // Begins a stream, which cannot refer to an earlier one.
  virtual void start() = 0;
  // Works until the input is consumed, the output is full or the stream ends. Each has less than
  // 4 GiB. Fails with invalid.
  virtual Result<Step> inflate(std::span<const char> input, std::span<char> output) = 0;
};

// ISA-L on x86-64, where it is twice as fast as zlib. Its portable code is slower than zlib.
std::unique_ptr<Inflater> make_inflater();
// What make_inflater() returns on other architectures.
std::unique_ptr<Inflater> make_zlib_inflater();

}  // namespace skiff::runtime
