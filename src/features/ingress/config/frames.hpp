// The control protocol from the node process to the ingress proxy: documents over a socket pair,
// each with an optional file descriptor. The proxy sends nothing; the node only detects its exit.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <string>

#include "config/host_owners.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::ingress {

// A frame has one of these groups of members.
struct ConfigFrame {
  std::optional<std::vector<ServerIdentity>> identities;  // all of them
  CertificateRequests certificate_requests;

  Updates<Pool> pools;
  Updates<PolicySource> policies;     // the annotations and credentials of Ingresses
  Updates<TlsSettings> tls_settings;  // the CAs and client certificates of Gateways

  HostOwners owners;  // some of them, for the next routes

  std::optional<std::vector<Route>> routes;
  bool more = false;                       // further routes follow
  std::vector<GatewayListener> listeners;  // of all Gateways, with the last routes

  std::optional<std::uint16_t> listen;  // with a socket that listens on that port
  bool tls = false;

  std::optional<std::uint16_t> close;  // no new connections on that port

  bool log = false;  // with the file for the access log
};
void json_fields(api::JsonFields& f, ConfigFrame& frame);

class FrameSocket {
 public:
  struct Frame {
    ConfigFrame value;
    int fd = -1;  // the receiver must close it
  };

  FrameSocket(const Executor& executor, int fd) : socket_(executor, fd) {
    socket_.native_non_blocking(true);
  }

  // One sender and one receiver at a time. The caller keeps ownership of `fd`. An Error means that
  // the peer is gone (unavailable), or has sent a malformed frame.
  Task<Result<void>> send(ConfigFrame value, int fd = -1);
  Task<Result<Frame>> receive();

 private:
  Task<Result<void>> read(std::string* into, std::size_t size, int* fd);

  asio::posix::stream_descriptor socket_;
};

}  // namespace skiff::ingress
