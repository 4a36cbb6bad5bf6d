// A Stream as a ByteStream.
#pragma once

#include <algorithm>

#include "skiff/lib/http/byte_stream.hpp"
#include "stream.hpp"

namespace skiff::http {

class StreamBytes : public ByteStream {
 public:
  // `stream` and `scratch` outlive *this. Reads return `buffered` first.
  StreamBytes(Stream& stream, Scratch& scratch, std::string buffered = "")
      : stream_(&stream), scratch_(&scratch), buffered_(std::move(buffered)) {}

  Task<Result<std::size_t>> read_some(std::span<char> into) override {
    if (!buffered_.empty()) {
      const std::size_t n = std::min(buffered_.size(), into.size());
      std::copy_n(buffered_.begin(), n, into.begin());
      buffered_.erase(0, n);
      co_return n;
    }
    const IoResult read = co_await stream_->read_some(into);
    if (read.status == IoStatus::ok || read.status == IoStatus::closed) co_return read.bytes;
    co_return connection_lost();
  }

  Task<Result<std::string>> read() override {
    if (!buffered_.empty()) co_return std::exchange(buffered_, std::string());
    const std::span<char> scratch = scratch_->input;
    const auto bytes = co_await read_some(scratch);
    if (!bytes) co_return bytes.error();
    co_return std::string(scratch.data(), *bytes);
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
};

}  // namespace skiff::http
