// Network probes, which run inside a test pod (test_pods.hpp), and their JSON form.
// See docs/internals/node.md.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::cmdutil {
class CommandLine;
}

namespace skiff::agent {

// The TCP and UDP port on which a test pod returns what it receives.
inline constexpr std::uint16_t kEchoPort = 7070;
inline constexpr std::size_t kMaxProbes = 128;  // in one request
inline constexpr std::chrono::milliseconds kDefaultProbeTimeout{5'000}, kMaxProbeTimeout{30'000};

struct Probe {
  enum class Kind : std::uint8_t {
    tcp_echo,  // a few bytes, then a segment of the maximum size
    udp_echo,
    udp_dns,  // ProbeRequest::dns_name resolves to ProbeRequest::dns_answer
    tcp_dns,
    api_server,   // a small and a large request to a server that ProbeRequest::ca_pem vouches for
    http,         // a malformed request, which reaches no backend, gets an HTTP response
    tls,          // the server reads the same request, and so ends the handshake
    outside_dns,  // a name that only an upstream nameserver knows about is answered, over UDP
    tcp_port,     // the port accepts a connection, on which nothing is sent
    tcp_host,     // the same, or its host resets the connection
  };
  Kind kind = Kind::tcp_echo;
  netlink::IpAddress address;
  std::uint16_t port = 0;

  void json_fields(api::JsonFields& f);
};

struct ProbeRequest {
  std::vector<Probe> probes;  // run concurrently
  // Each probe is repeated until it passes or this time has elapsed.
  std::chrono::milliseconds timeout = kDefaultProbeTimeout;
  std::string dns_name;
  netlink::IpAddress dns_answer;
  std::string ca_pem;

  void json_fields(api::JsonFields& f);
  // Fails with bad_request, also if a limit is exceeded.
  static Result<ProbeRequest> parse(std::string_view json);
};

struct ProbeResult {
  enum class Outcome : std::uint8_t {
    passed,
    failed,
    only_small_packets,
    only_from_pods,
    refused,  // of outside_dns and tcp_port, which are then not repeated
  };
  Outcome outcome = Outcome::failed;
  std::string error;  // unless it passed

  void json_fields(api::JsonFields& f);
};

// One result for each probe of a request, in the same order.
// Fails with bad_request unless there are `count` valid results.
Result<std::vector<ProbeResult>> parse_probe_results(const api::Value& list, std::size_t count);

// The program of a test pod. `skiff network-probe` serves kEchoPort for a few minutes, and
// `skiff network-probe REQUEST [FILE]` writes FILE and prints the results of the request. Returns
// the exit code.
inline constexpr const char* kProbeCommand = "network-probe";
Result<int> network_probe_main(cmdutil::CommandLine& line);

// Runs the probes in this process, and so from its network namespace.
Task<std::vector<ProbeResult>> send_probes(Env env, ProbeRequest request);

}  // namespace skiff::agent
