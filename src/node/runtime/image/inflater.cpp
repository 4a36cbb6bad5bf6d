#include "image/inflater.hpp"

#include <zlib.h>
#ifdef __x86_64__
#include <isa-l/igzip_lib.h>
#endif

#include <cstdint>

namespace skiff::runtime {
namespace {

// The libraries' states have the same fields.
template <class State>
void set_buffers(State& state, std::span<const char> input, std::span<char> output) {
  state.next_in = reinterpret_cast<std::uint8_t*>(const_cast<char*>(input.data()));
  state.avail_in = static_cast<std::uint32_t>(input.size());
  state.next_out = reinterpret_cast<std::uint8_t*>(output.data());
  state.avail_out = static_cast<std::uint32_t>(output.size());
}

class ZlibInflater final : public Inflater {
 public:
  ZlibInflater() {
    const int status = inflateInit2(&stream_, -MAX_WBITS);
    SKIFF_ENSURE(status == Z_OK, "failed to initialize zlib");
  }
  ~ZlibInflater() override { inflateEnd(&stream_); }

  void start() override { inflateReset(&stream_); }

  Result<Step> inflate(std::span<const char> input, std::span<char> output) override {
    set_buffers(stream_, input, output);
    const int status = ::inflate(&stream_, Z_NO_FLUSH);
    if (status != Z_OK && status != Z_STREAM_END && status != Z_BUF_ERROR)
      return gzip_error(stream_.msg != nullptr ? stream_.msg : "corrupt data");
    return Step{input.size() - stream_.avail_in, output.size() - stream_.avail_out,
                status == Z_STREAM_END};
  }

 private:
  z_stream stream_{};
};

#ifdef __x86_64__
class IsalInflater final : public Inflater {
 public:
  void start() override { isal_inflate_init(&state_); }

  Result<Step> inflate(std::span<const char> input, std::span<char> output) override {
    set_buffers(state_, input, output);
    if (isal_inflate(&state_) != ISAL_DECOMP_OK) return gzip_error("corrupt data");
    Step step{input.size() - state_.avail_in, output.size() - state_.avail_out,
              state_.block_state == ISAL_BLOCK_FINISH};
    // It reads ahead, into a buffer of bits that begins with the padding of the last byte.
    for (int bit = state_.read_in_length % 8; step.has_ended && bit < state_.read_in_length;
         bit += 8) {
      step.excess += static_cast<char>(state_.read_in >> bit);
    }
    return step;
  }

 private:
  inflate_state state_{};
};
#endif

}  // namespace

Error gzip_error(std::string_view cause) {
  return invalid("failed to unpack the layer: gzip: " + std::string(cause));
}

std::unique_ptr<Inflater> make_zlib_inflater() { return std::make_unique<ZlibInflater>(); }

std::unique_ptr<Inflater> make_inflater() {
#ifdef __x86_64__
  return std::make_unique<IsalInflater>();
#else
  return make_zlib_inflater();
#endif
}

}  // namespace skiff::runtime
