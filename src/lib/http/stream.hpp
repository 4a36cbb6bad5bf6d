// A non-blocking socket with optional TLS. Between calls it buffers only unsent output: reads go to
// the caller's buffer, and ciphertext passes through Scratch.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "skiff/lib/http/message.hpp"
#include "tls_context.hpp"

namespace skiff::http {

// Working memory shared by the streams of one server or client that run on the same thread. Its
// contents are invalid after a suspension.
struct Scratch {
  std::vector<char> input;        // allocated by the first Stream
  std::vector<char> large_input;  // allocated by the first read that exceeds `input`
  std::string frames;             // of HTTP/2; empty between writes
  std::string plain;              // small pieces joined into one TLS record
  std::string cipher;             // TLS records on their way to the socket
};

// Frees the string's buffer, which clear() and assigning an empty string both keep.
inline void release_buffer(std::string& buffer) noexcept { std::string().swap(buffer); }

enum class IoStatus : std::uint8_t {
  ok,
  would_block,
  interrupted,  // interrupt() was called
  closed,       // the peer ended its side
  failed,       // the connection broke
};

struct IoResult {
  IoStatus status = IoStatus::ok;
  std::size_t bytes = 0;
};

// Pending output and the write position. `body` owns the data.
struct Outgoing {
  std::string head;
  Buffers body;
  std::string tail;

  bool done() const noexcept { return done_; }
  // The unsent rest of the current segment (the head, one body buffer, or the tail); empty when
  // done.
  std::string_view front() noexcept;
  std::string_view segment_ahead(std::size_t ahead) const noexcept;  // ahead = 0: as front()
  std::size_t segments_left() const noexcept { return body.size() + 2 - index_; }
  void consume(std::size_t bytes) noexcept;
  // Empties it, and frees its buffers.
  void release() noexcept {
    release_buffer(head);
    *this = Outgoing();
  }

 private:
  std::string_view segment(std::size_t index) const noexcept;
  std::size_t index_ = 0;
  std::size_t offset_ = 0;
  bool done_ = false;
};

class Stream {
 public:
  // Takes over `fd`, which is a connected, non-blocking stream socket.
  Stream(const Executor& executor, int fd, Scratch& scratch);
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;
  ~Stream();

  // A second session runs inside the first, as in a tunnel through an https proxy.
  void set_tls(SslPtr ssl);
  const ssl_st* tls() const noexcept { return ssl_.get(); }
  // Code::bad_request: the peer speaks plain HTTP; Code::unauthorized: a certificate was refused;
  // Code::timeout: interrupted; Code::unavailable: the connection broke.
  Task<Result<void>> handshake();

  // Whether read_now may return data or the end although the socket is not readable.
  bool has_buffered() const noexcept;
  // An upper bound of what can be read without waiting.
  std::size_t readable_bytes() noexcept;
  // Once this has returned closed or failed, it always does.
  IoResult read_now(std::span<char> into);
  // At least one byte, or interrupted, closed or failed.
  Task<IoResult> read_some(std::span<char> into);

  // Writes as much of `out` as the kernel accepts. Returns ok once all is written.
  IoStatus write_now(Outgoing& out);

  // These return when the socket may be ready, and after interrupt().
  Task<void> readable() { return wait(asio::posix::descriptor_base::wait_read); }
  Task<void> writable() { return wait(asio::posix::descriptor_base::wait_write); }
  void interrupt();
  // Once writable() has been awaited, each readable() also wakes the loop for a writable socket.
  // This ends that. No task may be waiting.
  void forget_writable();
  // `observer` runs before each wait for the socket, and may close the stream.
  void before_wait(std::function<void()> observer) { before_wait_ = std::move(observer); }
  // Estimated bytes held by the server side of a TLS session, including unsent ciphertext.
  std::size_t memory() const noexcept;

  // Bypasses TLS, to respond to plain-text clients.
  void send_plain(std::string_view text) noexcept;
  // Half-closes with close_notify and FIN.
  void shutdown_write() noexcept;
  // Closes the socket. Pending waits end, and all later operations fail.
  void close() noexcept;
  bool is_open() const noexcept { return socket_.is_open(); }
  int native() noexcept { return socket_.native_handle(); }
  // After closed: false if a TLS peer sent no close_notify.
  bool closed_cleanly() const noexcept { return closed_cleanly_; }
  // After failed: true if the peer rejected or required this side's certificate. TLS 1.3 reports
  // that only after the handshake.
  bool certificate_refused() const noexcept { return certificate_refused_; }

 private:
  Task<void> wait(asio::posix::descriptor_base::wait_type what);
  IoResult read_plain(std::span<char> into);
  IoResult read_tls(std::span<char> into);
  IoStatus write_plain(Outgoing& out);
  IoStatus write_tls(Outgoing& out);
  // Encrypts at most one batch into scratch_.cipher.
  bool encrypt(Outgoing& out);
  bool encrypt_bytes(std::string_view bytes);
  // Sends `unsent_`, then scratch_.cipher.
  IoStatus flush();
  // Sends from the front of `bytes`; returns how many bytes were sent, or -1.
  std::ptrdiff_t send(std::string_view bytes) noexcept;

  asio::posix::stream_descriptor socket_;
  Scratch& scratch_;
  SslPtr outer_ssl_;  // carries the records of `ssl_`; usually null
  SslPtr ssl_;
  std::string unsent_;  // ciphertext the kernel did not take
  std::function<void()> before_wait_;
  std::size_t handshake_bytes_ = 0;  // received
  std::uint32_t interrupts_ = 0;
  IoStatus read_status_ = IoStatus::ok;  // closed or failed once the input has ended
  bool closed_cleanly_ = true;
  bool certificate_refused_ = false;
};

}  // namespace skiff::http
