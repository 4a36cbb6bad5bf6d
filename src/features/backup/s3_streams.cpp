#include "s3_streams.hpp"

#include <sys/socket.h>
#include <unistd.h>

#include <atomic>

#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::backup {
namespace {

Error interrupted_stream() { return {Code::canceled, "the transfer was interrupted"}; }

// Passes bytes from one thread to another.
class BytePipe {
 public:
  Result<void> open() {
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
      return errno_error(errno, "failed to create a socket");
    reader_.reset(ends[0]);
    writer_.reset(ends[1]);
    constexpr int kBufferBytes = 2 << 20;  // lets both sides work at once; needs root
    ::setsockopt(writer_.get(), SOL_SOCKET, SO_SNDBUFFORCE, &kBufferBytes, sizeof kBufferBytes);
    return {};
  }

  Result<void> write(std::string_view bytes) const {
    while (!bytes.empty()) {
      const ssize_t sent =
          TEMP_FAILURE_RETRY(::send(writer_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL));
      if (sent < 0) return errno_error(errno, "failed to pass on the snapshot");
      bytes.remove_prefix(static_cast<std::size_t>(sent));
    }
    return {};
  }

  // Returns fewer bytes only at the proper end.
  Result<std::string> read(std::size_t count) const {
    std::string out(count, '\0');
    for (std::size_t size = 0; size < count;) {
      const ssize_t got = TEMP_FAILURE_RETRY(::read(reader_.get(), &out[size], count - size));
      if (got < 0) return errno_error(errno, "failed to pass on the snapshot");
      if (got == 0 && has_failed_) return interrupted_stream();
      if (got == 0) out.resize(count = size);
      size += static_cast<std::size_t>(got);
    }
    return out;
  }

  // Each side calls it once. After a failure, the calls of the other fail too.
  void close(const Result<void>& result) {
    if (!result && !has_failed_.exchange(true)) result_ = result;
    ::shutdown(writer_.get(), SHUT_RDWR);
  }
  // The first failure, once both sides have closed it.
  const Result<void>& result() const noexcept { return result_; }

 private:
  UniqueFd reader_, writer_;
  std::atomic<bool> has_failed_ = false;
  Result<void> result_;
};

// Never ends by itself, so that it does not cancel the transfer.
Task<void> work_on_thread(std::function<Result<void>()> work, BytePipe* pipe) {
  BlockingPool thread(1);
  co_await thread.run([&] {
    Result<void> result = interrupted_stream();
    const ScopeExit close([&] { pipe->close(result); });
    result = work();
  });
  Signal never(co_await asio::this_coro::executor);
  co_await never.wait();
}

Task<void> transfer_and_close(Task<Result<void>> transfer, BytePipe* pipe) {
  Result<void> result = interrupted_stream();
  const ScopeExit close([&] { pipe->close(result); });
  result = co_await std::move(transfer);
}

Task<Result<void>> run_both(BytePipe* pipe, std::function<Result<void>()> work,
                            Task<Result<void>> transfer) {
  SKIFF_CO_CHECK(pipe->open());
  co_await race(work_on_thread(std::move(work), pipe),
                transfer_and_close(std::move(transfer), pipe));
  co_return pipe->result();
}

}  // namespace

Task<Result<void>> upload_stream(s3::Bucket* bucket, std::string key,
                                 std::function<Result<void>(const ByteSink& sink)> write) {
  BytePipe pipe;
  const auto work = [&] { return write(std::bind_front(&BytePipe::write, &pipe)); };
  co_return co_await run_both(
      &pipe, work, bucket->put_stream(std::move(key), std::bind_front(&BytePipe::read, &pipe)));
}

Task<Result<void>> download_stream(s3::Bucket* bucket, std::string key,
                                   std::function<Result<void>(const ByteSource& source)> read) {
  constexpr std::size_t kPieceBytes = 256U << 10U;
  BytePipe pipe;
  std::string piece;
  const auto next = [&]() -> Result<std::string_view> {
    SKIFF_TRY(piece, pipe.read(kPieceBytes));
    return std::string_view(piece);
  };
  const auto work = [&] { return read(next); };
  co_return co_await run_both(
      &pipe, work, bucket->get(std::move(key), std::bind_front(&BytePipe::write, &pipe)));
}

}  // namespace skiff::backup
