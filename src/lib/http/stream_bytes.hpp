// A Stream as a ByteStream.
#pragma once

#include <algorithm>

#include "skiff/lib/http/byte_stream.hpp"
#include "stream.hpp"

namespace skiff::http {

class StreamBytes : public ByteStream {
 public:
  // `stream` and `scratch` outlive *this. Reads return `buffered` first. For `batch_bytes`, see
  // ClientOptions::upgraded_read_bytes.
  StreamBytes(Stream& stream, Scratch& scratch, std::string buffered = "",
              std::size_t batch_bytes = 0)
      : stream_(&stream),
        scratch_(&scratch),
        buffered_(std::move(buffered)),
        batch_bytes_(batch_bytes) {}

  Task<Result<std::string>> read() override {
    if (!buffered_.empty()) co_return std::exchange(buffered_, std::string());
    // Otherwise a relay between two fast peers would never suspend.
    if (stream_->has_buffered()) co_await yield();
    const std::span<char> scratch = scratch_->input;
    const IoResult first = co_await stream_->read_some(scratch);
    if (first.status == IoStatus::closed) co_return std::string();
    if (first.status != IoStatus::ok) co_return connection_lost();
    std::size_t size = first.bytes;
    const std::size_t more =
        batch_bytes_ > size ? std::min(batch_bytes_ - size, stream_->readable_bytes()) : 0;
    std::string bytes;
    bytes.reserve(size + more);
    bytes.assign(scratch.data(), size).resize(size + more);
    // The next call reports an end or a failure.
    for (std::size_t last = size; last > 0 && size < bytes.size(); size += last) {
      last = stream_->read_now(std::span(bytes).subspan(size)).bytes;
    }
    bytes.resize(size);
    co_return bytes;
  }

  Task<Result<void>> write(Buffers data) override {
    Outgoing out;
    out.body = std::move(data);
    for (;;) {
      const IoStatus status = stream_->write_now(out);
      if (status == IoStatus::ok) co_return Result<void>{};
      if (status != IoStatus::would_block) co_return connection_lost();
      co_await stream_->writable();
    }
  }

  void finish() noexcept override { stream_->shutdown_write(); }
  void close() noexcept override {
    stream_->shutdown_write();
    stream_->close();
  }

 private:
  static Error connection_lost() { return {Code::unavailable, "the connection was lost"}; }

  Stream* stream_;
  Scratch* scratch_;
  std::string buffered_;
  std::size_t batch_bytes_;
};

}  // namespace skiff::http
