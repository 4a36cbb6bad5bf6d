#include "stream.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <boost/asio/this_coro.hpp>
#include <boost/system/system_error.hpp>
#include <cerrno>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/error_reasons.hpp"
#include "tls_verify.hpp"

namespace skiff::http {
namespace {

constexpr std::size_t kBatchBytes = 128 * 1024;     // plain bytes encrypted before they are sent
constexpr std::size_t kMaxRecordBytes = 16 * 1024;  // the most one TLS record holds
constexpr std::size_t kMaxIovecs = 64;              // per sendmsg call

// OpenSSL writes its records here; flush() sends them together.
int sink_write(BIO* bio, const char* data, int size) {
  static_cast<Scratch*>(BIO_get_data(bio))->cipher.append(data, static_cast<std::size_t>(size));
  return size;
}

long sink_control(BIO* /*bio*/, int command, long /*number*/, void* /*pointer*/) {
  return command == BIO_CTRL_FLUSH || command == BIO_CTRL_DUP ? 1 : 0;
}

const BIO_METHOD* sink_method() {
  static const BIO_METHOD* const method = [] {
    BIO_METHOD* m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "skiff sink");
    BIO_meth_set_write(m, sink_write);
    BIO_meth_set_ctrl(m, sink_control);
    return m;
  }();
  return method;
}

// Passes the records of one session through another, which is the BIO's data.
int nested_read(BIO* bio, char* data, int size) {
  SSL* outer = static_cast<SSL*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  const int n = SSL_read(outer, data, size);
  if (n <= 0 && SSL_get_error(outer, n) == SSL_ERROR_WANT_READ) BIO_set_retry_read(bio);
  return n;
}

int nested_write(BIO* bio, const char* data, int size) {
  return SSL_write(static_cast<SSL*>(BIO_get_data(bio)), data, size);
}

const BIO_METHOD* nested_method() {
  static const BIO_METHOD* const method = [] {
    BIO_METHOD* m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "skiff nested");
    BIO_meth_set_read(m, nested_read);
    BIO_meth_set_write(m, nested_write);
    BIO_meth_set_ctrl(m, sink_control);
    return m;
  }();
  return method;
}

bool is_certificate_error(int reason) {
  return reason == SSL_R_CERTIFICATE_VERIFY_FAILED || reason == SSL_R_TLSV1_ALERT_UNKNOWN_CA ||
         reason == SSL_R_SSLV3_ALERT_BAD_CERTIFICATE ||
         reason == SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN ||
         reason == SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED ||
         reason == SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED;
}

Error handshake_error(SSL* ssl, int ssl_error) {
  const unsigned long code = ERR_peek_last_error();
  const int reason = ERR_GET_REASON(code);
  if (code == 0 || ssl_error == SSL_ERROR_SYSCALL || reason == SSL_R_UNEXPECTED_EOF_WHILE_READING) {
    ERR_clear_error();
    return {Code::unavailable, "the connection closed during the TLS handshake", nullptr,
            kConnectionClosed};
  }
  if (reason == SSL_R_HTTP_REQUEST || reason == SSL_R_WRONG_VERSION_NUMBER) {
    ERR_clear_error();
    if (reason == SSL_R_HTTP_REQUEST)
      return {Code::bad_request, "the client sent plain HTTP to an HTTPS port"};
    return {Code::unavailable, "the peer does not use TLS", nullptr, kPeerWithoutTls};
  }
  if (reason == SSL_R_CERTIFICATE_VERIFY_FAILED) {
    ERR_clear_error();
    return {Code::unauthorized, std::string("the server's certificate is not trusted: ") +
                                    verification_failure(*ssl).value_or("unknown cause")};
  }
  const Code kind = is_certificate_error(reason) ? Code::unauthorized : Code::unavailable;
  return {kind, "TLS handshake: " + tls_error_text()};
}

}  // namespace

std::string_view Outgoing::segment(std::size_t index) const noexcept {
  if (index == 0) return head;
  if (index <= body.size()) return body[index - 1].bytes();
  return tail;
}

std::string_view Outgoing::front() noexcept {
  const std::size_t count = body.size() + 2;
  while (index_ < count && offset_ == segment(index_).size()) {
    ++index_;
    offset_ = 0;
  }
  done_ = index_ == count;
  return done_ ? std::string_view{} : segment(index_).substr(offset_);
}

std::string_view Outgoing::segment_ahead(std::size_t ahead) const noexcept {
  return segment(index_ + ahead).substr(ahead == 0 ? offset_ : 0);
}

void Outgoing::consume(std::size_t bytes) noexcept {
  while (bytes > 0) {
    const std::size_t step = std::min(bytes, front().size());
    offset_ += step;
    bytes -= step;
  }
  front();
}

Stream::Stream(const Executor& executor, int fd, Scratch& scratch)
    : socket_(executor, fd), scratch_(scratch) {
  constexpr std::size_t kInputBytes = 32 * 1024;
  scratch.input.resize(kInputBytes);
  socket_.native_non_blocking(true);
}

Stream::~Stream() { close(); }

void Stream::set_tls(SslPtr ssl) {
  outer_ssl_ = std::move(ssl_);
  BIO* sink = BIO_new(outer_ssl_ ? nested_method() : sink_method());
  BIO* source = outer_ssl_ ? sink : BIO_new_socket(native(), BIO_NOCLOSE);
  SKIFF_ENSURE(source != nullptr && sink != nullptr, "failed to create an OpenSSL BIO");
  BIO_set_data(sink, outer_ssl_ ? static_cast<void*>(outer_ssl_.get()) : &scratch_);
  BIO_set_init(sink, 1);
  SSL_set_bio(ssl.get(), source, sink);
  ssl_ = std::move(ssl);
}

std::size_t Stream::memory() const noexcept {
  if (!ssl_) return 0;
  constexpr std::size_t kSession = 16 * 1024, kHandshake = 40 * 1024;
  // OpenSSL allocates the announced length of these two messages before it receives them.
  constexpr std::size_t kMaxMessage = 176 * 1024;
  // Parsed certificates are much larger than their encoding, and are kept even when untrusted.
  constexpr std::size_t kTypicalHandshakeBytes = 4096, kCertificateExpansion = 16;
  std::size_t bytes = kSession + unsent_.capacity();
  if (has_buffered()) bytes += kMaxRecordBytes;
  if (SSL_is_init_finished(ssl_.get()) == 0) bytes += kHandshake;
  const OSSL_HANDSHAKE_STATE state = SSL_get_state(ssl_.get());
  if (state == TLS_ST_SR_CLNT_HELLO || state == TLS_ST_SR_CERT) bytes += kMaxMessage;
  if (handshake_bytes_ > kTypicalHandshakeBytes) bytes += handshake_bytes_ * kCertificateExpansion;
  return bytes;
}

Task<void> Stream::wait(asio::posix::descriptor_base::wait_type what) {
  if (before_wait_) before_wait_();
  boost::system::error_code ec;
  co_await socket_.async_wait(what, error_into(ec));
  if (!ec) co_return;
  // Ended by interrupt() or close(), or because the task is to stop: tell them apart.
  const auto state = co_await asio::this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none) {
    throw boost::system::system_error(asio::error::operation_aborted);
  }
}

void Stream::interrupt() {
  ++interrupts_;
  boost::system::error_code ignored;
  socket_.cancel(ignored);
}

void Stream::forget_writable() {
  UniqueFd fd(socket_.release());
  socket_.assign(fd.get());
  fd.release();
}

Task<Result<void>> Stream::handshake() {
  const std::uint32_t interrupts = interrupts_;
  while (is_open()) {
    ERR_clear_error();
    const int done = SSL_do_handshake(ssl_.get());
    const int error = done == 1 ? SSL_ERROR_NONE : SSL_get_error(ssl_.get(), done);
    handshake_bytes_ = BIO_number_read(SSL_get_rbio(ssl_.get()));
    Error failure;
    if (error != SSL_ERROR_NONE && error != SSL_ERROR_WANT_READ) {
      failure = handshake_error(ssl_.get(), error);
    }
    IoStatus flushed = flush();  // an alert, if nothing else
    if (!failure.message.empty()) co_return failure;
    while (flushed == IoStatus::would_block && interrupts == interrupts_) {
      co_await writable();
      flushed = flush();
    }
    if (flushed == IoStatus::failed) break;
    if (done == 1) co_return Result<void>{};
    if (interrupts == interrupts_) co_await readable();
    if (interrupts != interrupts_) {
      co_return Error{Code::timeout, "the TLS handshake timed out"};
    }
  }
  co_return Error{Code::unavailable, "the connection closed during the TLS handshake"};
}

bool Stream::has_buffered() const noexcept {
  return read_status_ != IoStatus::ok || (ssl_ && SSL_has_pending(ssl_.get()) == 1) ||
         (outer_ssl_ && SSL_has_pending(outer_ssl_.get()) == 1);
}

std::size_t Stream::readable_bytes() noexcept {
  int queued = 0;
  ::ioctl(native(), FIONREAD, &queued);  // on failure, the next read reports the cause
  return static_cast<std::size_t>(queued) + (has_buffered() ? 2 * kMaxRecordBytes : 0);
}

IoResult Stream::read_plain(std::span<char> into) {
  for (;;) {
    const ssize_t n = ::recv(native(), into.data(), into.size(), 0);
    if (n > 0) return {IoStatus::ok, static_cast<std::size_t>(n)};
    if (n == 0) return {IoStatus::closed, 0};
    if (errno == EINTR) continue;
    const bool retry = errno == EAGAIN || errno == EWOULDBLOCK;
    return {retry ? IoStatus::would_block : IoStatus::failed, 0};
  }
}

IoResult Stream::read_tls(std::span<char> into) {
  ERR_clear_error();
  std::size_t bytes = 0;
  const int ok = SSL_read_ex(ssl_.get(), into.data(), into.size(), &bytes);
  const int error = ok == 1 ? SSL_ERROR_NONE : SSL_get_error(ssl_.get(), ok);
  const int reason = ERR_GET_REASON(ERR_peek_last_error());
  const bool truncated = reason == SSL_R_UNEXPECTED_EOF_WHILE_READING;
  if (!scratch_.cipher.empty()) flush();  // key updates and alerts; what does not fit goes later
  if (ok == 1) return {IoStatus::ok, bytes};
  if (error == SSL_ERROR_WANT_READ) return {IoStatus::would_block, 0};
  if (error == SSL_ERROR_ZERO_RETURN) return {IoStatus::closed, 0};
  if (error == SSL_ERROR_SSL && truncated) {
    closed_cleanly_ = false;
    return {IoStatus::closed, 0};
  }
  certificate_refused_ = is_certificate_error(reason);
  ERR_clear_error();
  return {IoStatus::failed, 0};
}

IoResult Stream::read_now(std::span<char> into) {
  if (!is_open()) return {IoStatus::failed, 0};
  // OpenSSL returns one record at a time, but each result costs the caller more than a record does.
  std::size_t bytes = 0;
  while (read_status_ == IoStatus::ok) {
    const IoResult read = ssl_ ? read_tls(into.subspan(bytes)) : read_plain(into);
    if (read.status == IoStatus::would_block) break;
    read_status_ = read.status;
    bytes += read.bytes;
    if (bytes == into.size() || !has_buffered()) break;
  }
  if (bytes > 0) return {IoStatus::ok, bytes};
  return {read_status_ == IoStatus::ok ? IoStatus::would_block : read_status_, 0};
}

Task<IoResult> Stream::read_some(std::span<char> into) {
  const std::uint32_t interrupts = interrupts_;
  IoResult result{IoStatus::would_block, 0};
  if (has_buffered()) result = read_now(into);
  while (result.status == IoStatus::would_block) {
    co_await readable();
    if (interrupts != interrupts_) co_return IoResult{IoStatus::interrupted, 0};
    result = read_now(into);
  }
  co_return result;
}

std::ptrdiff_t Stream::send(std::string_view bytes) noexcept {
  std::size_t sent = 0;
  while (sent < bytes.size()) {
    const ssize_t n = ::send(native(), bytes.data() + sent, bytes.size() - sent, MSG_NOSIGNAL);
    if (n >= 0) {
      sent += static_cast<std::size_t>(n);
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      break;
    } else if (errno != EINTR) {
      return -1;
    }
  }
  return static_cast<std::ptrdiff_t>(sent);
}

IoStatus Stream::flush() {
  if (!is_open()) {
    scratch_.cipher.clear();
    return IoStatus::failed;
  }
  if (!unsent_.empty()) {
    unsent_ += scratch_.cipher;
    scratch_.cipher.clear();
    const std::ptrdiff_t sent = send(unsent_);
    if (sent < 0) return IoStatus::failed;
    if (static_cast<std::size_t>(sent) < unsent_.size()) {
      unsent_.erase(0, static_cast<std::size_t>(sent));
      return IoStatus::would_block;
    }
    release_buffer(unsent_);
    return IoStatus::ok;
  }
  const std::ptrdiff_t sent = send(scratch_.cipher);
  if (sent >= 0) unsent_ = scratch_.cipher.substr(static_cast<std::size_t>(sent));
  scratch_.cipher.clear();
  if (sent < 0) return IoStatus::failed;
  return unsent_.empty() ? IoStatus::ok : IoStatus::would_block;
}

bool Stream::encrypt(Outgoing& out) {
  std::size_t batch = 0;
  while (batch < kBatchBytes) {
    std::string_view bytes = out.front();
    if (out.done()) break;
    // Joining pieces costs less than another record, for both peers.
    if (bytes.size() < kMaxRecordBytes && out.segments_left() > 1) {
      std::string& plain = scratch_.plain;
      plain.clear();
      while (!out.done() && plain.size() < kMaxRecordBytes) {
        const std::string_view piece = out.front().substr(0, kMaxRecordBytes - plain.size());
        plain += piece;
        out.consume(piece.size());
      }
      bytes = plain;
    } else {
      bytes = bytes.substr(0, kMaxRecordBytes);
      out.consume(bytes.size());  // pieces stay where they are while `out` lives
    }
    batch += bytes.size();
    if (!encrypt_bytes(bytes)) return false;
  }
  return true;
}

bool Stream::encrypt_bytes(std::string_view bytes) {
  while (!bytes.empty()) {
    std::size_t taken = 0;
    ERR_clear_error();
    if (SSL_write_ex(ssl_.get(), bytes.data(), bytes.size(), &taken) != 1) {
      ERR_clear_error();
      return false;
    }
    bytes.remove_prefix(taken);
  }
  return true;
}

IoStatus Stream::write_tls(Outgoing& out) {
  for (;;) {
    if (!unsent_.empty()) {
      if (const IoStatus s = flush(); s != IoStatus::ok) return s;
    }
    out.front();
    if (out.done()) return IoStatus::ok;
    const bool encrypted = encrypt(out);
    const IoStatus s = flush();
    if (!encrypted) return IoStatus::failed;
    if (s != IoStatus::ok) return s;
  }
}

IoStatus Stream::write_plain(Outgoing& out) {
  for (out.front(); !out.done(); out.front()) {
    std::array<iovec, kMaxIovecs> vector;  // NOLINT: filled below
    const std::size_t count = std::min(out.segments_left(), kMaxIovecs);
    for (std::size_t i = 0; i < count; ++i) {
      const std::string_view piece = out.segment_ahead(i);
      vector[i] = {const_cast<char*>(piece.data()), piece.size()};  // NOLINT: sendmsg only reads
    }
    msghdr message{};
    message.msg_iov = vector.data();
    message.msg_iovlen = count;
    const ssize_t n = ::sendmsg(native(), &message, MSG_NOSIGNAL);
    if (n >= 0) {
      out.consume(static_cast<std::size_t>(n));
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      return IoStatus::would_block;
    } else if (errno != EINTR) {
      return IoStatus::failed;
    }
  }
  return IoStatus::ok;
}

IoStatus Stream::write_now(Outgoing& out) {
  if (!is_open()) return IoStatus::failed;
  return ssl_ ? write_tls(out) : write_plain(out);
}

void Stream::send_plain(std::string_view text) noexcept {
  if (!is_open()) return;
  // Bytes left unread would make the kernel reset the connection, and the text might be lost.
  read_plain(scratch_.input);
  send(text);
}

void Stream::shutdown_write() noexcept {
  if (!is_open()) return;
  if (ssl_) {
    ERR_clear_error();
    SSL_shutdown(ssl_.get());
    ERR_clear_error();
    flush();
  }
  ::shutdown(native(), SHUT_WR);
}

void Stream::close() noexcept {
  if (!is_open()) return;
  boost::system::error_code ignored;
  socket_.close(ignored);
  release_buffer(unsent_);
}

}  // namespace skiff::http
