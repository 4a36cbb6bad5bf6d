// A minimal HTTP/1.1 client over TLS for api_load. It shares the CPUs with the server under test,
// so it does not copy response bodies. Every failure prints its cause and exits with status 1.
#pragma once

#include <openssl/ssl.h>

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>

namespace skiff::bench {

[[noreturn]] void fail(const std::string& message);

// What all connections to the server on 127.0.0.1 share.
struct Target {
  // `credential` is a bearer token, or the path of a PEM file with a client certificate and key.
  Target(int port, const std::string& credential);

  std::string request(std::string_view method, std::string_view path,
                      std::string_view body = {}) const;

  int port;
  SSL_CTX* tls;
  std::string authorization;       // a header line, or empty
  SSL_SESSION* session = nullptr;  // if set, new connections must resume it
};

// Splits a byte stream into responses. A status other than 2xx is a failure.
class ResponseReader {
 public:
  using Body = std::function<void(std::string_view)>;

  // Passes the pieces of the body to `body`, if set. Returns true at the end of the response.
  bool feed(std::string_view bytes, const Body& body);
  bool has_header() const { return state_ != State::status && state_ != State::header; }

 private:
  enum class State { status, header, body, chunk_size, chunk_end, trailer, done };

  void end_line();

  State state_ = State::status;
  std::string line_;
  std::string error_;  // the status line and body of an unsuccessful response
  std::size_t remaining_ = 0;
  bool chunked_ = false;
};

class Connection {
 public:
  // Connects and starts the handshake, which receive() continues.
  explicit Connection(const Target& target);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  int fd() const { return fd_; }
  bool established() const { return established_; }
  bool responding() const { return reader_.has_header(); }
  SSL_SESSION* session() const { return SSL_get1_session(tls_); }

  // Before the end of the handshake, the request is sent once it has ended.
  void send(std::string_view request);

  enum class Progress { waiting, complete, closed };
  // Call when the socket is readable.
  Progress receive(const ResponseReader::Body& body = {});

 private:
  void handshake();

  int fd_;
  SSL* tls_;
  bool must_resume_;
  bool established_ = false;
  std::string first_request_;
  ResponseReader reader_;
};

}  // namespace skiff::bench
