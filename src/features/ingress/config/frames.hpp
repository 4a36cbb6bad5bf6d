// The control protocol from the node process to the ingress proxy: documents over a socket pair,
// each with an optional file descriptor. The proxy sends nothing; the node only detects its exit.
//
//   {"identities": [...], "certificateRequests": {...}}   all TLS settings (route.hpp)
//   {"pools": {NAME: {...}}}   endpoints of the pools named here; null: the pool is gone
//   {"policies": {NAME: {...}}}   the same for the annotations and credentials of Ingresses
//   {"tlsSettings": {NAME: {...}}}   the same for the CAs and client certificates of Gateways
//   {"hostOwners": {HOST: {...}}, "http": 80, "https": 443}   some owners, for the next routes
//   {"routes": [...], "more": false}   all routes, or with "more" a part of them; the last part
//                                      also has the "listeners" of all Gateways
//   {"listen": 443, "tls": true}   with a socket that listens there
//   {"close": 443}             no new connections on that port
//   {"log": true}              with the file for the access log
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::ingress {

class FrameSocket {
 public:
  struct Frame {
    api::Value value;
    int fd = -1;  // the receiver must close it
  };

  FrameSocket(const Executor& executor, int fd) : socket_(executor, fd) {
    socket_.native_non_blocking(true);
  }

  // One sender and one receiver at a time. The caller keeps ownership of `fd`. An Error means that
  // the peer is gone.
  Task<Result<void>> send(api::Value value, int fd = -1);
  Task<Result<Frame>> receive();

 private:
  Task<Result<void>> read(std::string* into, std::size_t size, int* fd);

  asio::posix::stream_descriptor socket_;
};

}  // namespace skiff::ingress
