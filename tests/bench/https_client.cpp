#include "https_client.hpp"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <utility>

namespace skiff::bench {
namespace {

[[noreturn]] void fail_tls(const std::string& what) {
  const char* reason = ERR_reason_error_string(ERR_peek_last_error());
  fail("failed to " + what + ": " + (reason != nullptr ? reason : std::strerror(errno)));
}

// Returns the value if `line` is the header `name`, which includes the colon.
const char* header_value(const std::string& line, std::string_view name) {
  if (::strncasecmp(line.c_str(), name.data(), name.size()) != 0) return nullptr;
  return line.c_str() + name.size();
}

}  // namespace

void fail(const std::string& message) {
  std::fprintf(stderr, "api_load: %s\n", message.c_str());
  std::exit(1);
}

Target::Target(int port, const std::string& credential)
    : port(port), tls(SSL_CTX_new(TLS_client_method())) {
  // The preferences of Go's clients. The host's OpenSSL configuration may select slower ones.
  SSL_CTX_set1_groups_list(tls, "X25519:P-256");
  SSL_CTX_set_ciphersuites(tls, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384");
  SSL_CTX_set_read_ahead(tls, 1);
  SSL_CTX_set_default_read_buffer_len(tls, 64 << 10);
  SSL_CTX_set_mode(tls, SSL_MODE_RELEASE_BUFFERS);
  if (credential.find('/') == std::string::npos) {
    authorization = "Authorization: Bearer " + credential + "\r\n";
  } else if (SSL_CTX_use_certificate_chain_file(tls, credential.c_str()) != 1 ||
             SSL_CTX_use_PrivateKey_file(tls, credential.c_str(), SSL_FILETYPE_PEM) != 1) {
    fail_tls("read a client certificate and key from " + credential);
  }
}

std::string Target::request(std::string_view method, std::string_view path,
                            std::string_view body) const {
  std::string text(method);
  text.append(" ").append(path).append(" HTTP/1.1\r\nHost: 127.0.0.1\r\n");
  text.append("Accept: application/json\r\n").append(authorization);
  if (!body.empty()) {
    text.append("Content-Type: application/json\r\nContent-Length: ");
    text.append(std::to_string(body.size())).append("\r\n");
  }
  return text.append("\r\n").append(body);
}

bool ResponseReader::feed(std::string_view bytes, const Body& body) {
  while (!bytes.empty()) {
    if (state_ == State::done) fail("received data after the end of a response");
    if (state_ == State::body) {
      const std::string_view piece = bytes.substr(0, remaining_);
      if (!error_.empty()) {
        error_.append(piece);
      } else if (body) {
        body(piece);
      }
      bytes.remove_prefix(piece.size());
      remaining_ -= piece.size();
      if (remaining_ == 0) state_ = chunked_ ? State::chunk_end : State::done;
      continue;
    }
    const std::size_t end = bytes.find('\n');
    line_.append(bytes.substr(0, end));
    if (end == std::string_view::npos) break;
    bytes.remove_prefix(end + 1);
    if (line_.ends_with('\r')) line_.pop_back();
    end_line();
    line_.clear();
  }
  if (state_ != State::done) return false;
  if (!error_.empty()) fail("a request failed: " + error_.substr(0, 600));
  state_ = State::status;
  chunked_ = false;
  return true;
}

void ResponseReader::end_line() {
  switch (state_) {
    case State::status:
      if (!line_.starts_with("HTTP/1.1 2")) error_ = line_ + " ";
      state_ = State::header;
      break;
    case State::header:
      if (line_.empty()) {
        state_ = chunked_ ? State::chunk_size : remaining_ > 0 ? State::body : State::done;
      } else if (const char* length = header_value(line_, "content-length:")) {
        remaining_ = std::strtoull(length, nullptr, 10);
      } else if (header_value(line_, "transfer-encoding:") != nullptr) {
        chunked_ = true;
      }
      break;
    case State::chunk_size:
      remaining_ = std::strtoull(line_.c_str(), nullptr, 16);
      state_ = remaining_ > 0 ? State::body : State::trailer;
      break;
    case State::chunk_end:
      state_ = State::chunk_size;
      break;
    default:
      if (line_.empty()) state_ = State::done;
  }
}

Connection::Connection(const Target& target)
    : fd_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)),
      tls_(SSL_new(target.tls)),
      must_resume_(target.session != nullptr) {
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(static_cast<std::uint16_t>(target.port));
  to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  if (fd_ < 0 || ::connect(fd_, reinterpret_cast<sockaddr*>(&to), sizeof to) != 0) {
    fail(std::string("failed to connect: ") + std::strerror(errno));
  }
  const int on = 1;
  ::setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  ::fcntl(fd_, F_SETFL, O_NONBLOCK);
  SSL_set_fd(tls_, fd_);
  if (must_resume_) SSL_set_session(tls_, target.session);
  handshake();
}

Connection::~Connection() {
  SSL_shutdown(tls_);  // otherwise OpenSSL invalidates the session
  ERR_clear_error();
  SSL_free(tls_);
  ::close(fd_);
}

void Connection::handshake() {
  const int result = SSL_connect(tls_);
  if (result != 1) {
    if (SSL_get_error(tls_, result) != SSL_ERROR_WANT_READ) fail_tls("complete a TLS handshake");
    return;
  }
  if (must_resume_ && SSL_session_reused(tls_) != 1) fail("the server did not resume the session");
  established_ = true;
  if (!first_request_.empty()) send(std::exchange(first_request_, {}));
}

void Connection::send(std::string_view request) {
  if (!established_) {
    first_request_ = request;
    return;
  }
  // Requests are small and not pipelined, so they fit into the socket's buffer.
  if (SSL_write(tls_, request.data(), static_cast<int>(request.size())) <= 0) {
    fail_tls("send a request");
  }
}

Connection::Progress Connection::receive(const ResponseReader::Body& body) {
  if (!established_) {
    handshake();
    return Progress::waiting;
  }
  static char buffer[16 << 10];  // the largest TLS record
  do {
    const int n = SSL_read(tls_, buffer, sizeof buffer);
    if (n <= 0) {
      const bool waiting = SSL_get_error(tls_, n) == SSL_ERROR_WANT_READ;
      return waiting ? Progress::waiting : Progress::closed;
    }
    if (reader_.feed({buffer, static_cast<std::size_t>(n)}, body)) return Progress::complete;
  } while (SSL_has_pending(tls_) == 1);
  return Progress::waiting;
}

}  // namespace skiff::bench
