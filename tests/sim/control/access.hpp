// Invariants of credentials and tunnels. Each check abandons the run if it fails.
#pragma once

#include <map>
#include <string>

#include "cluster.hpp"
#include "skiff/api/client/http_client.hpp"

namespace skiff::sim {

class AccessChecker {
 public:
  AccessChecker(SimCluster& cluster, std::uint64_t seed) : cluster_(cluster), rng_(seed) {}

  // Every certificate of the server and the nodes, and each running container's token, is valid.
  void check_credentials();
  // An administrator reaches every kubelet and a pod on its node through the API server, which uses
  // a tunnel exactly for the nodes that it cannot connect to.
  void check_nodes_respond();
  // Requests `count` random pod ports of one node at once. Any of them may fail.
  void use_tunnels(std::uint64_t count);
  // Call when the nodes have stopped: the server releases everything that it held for them.
  void check_tunnels_close();
  // Fails unless all certificates have been replaced since the first check_credentials().
  void check_renewed() const;

 private:
  struct Seen {
    std::string first_pem;
    std::string pem;
    std::optional<pki::Certificate> certificate;
  };
  void check_certificate(const std::string& what, const pki::KeyPair& pair);
  void check_tokens(Machine& machine);
  // Returns the proxy URL of a running pod on `machine` up to the port, or "".
  std::string pod_url(const Machine& machine);
  Task<Result<http::ClientResponse>> get(std::string url);
  Task<void> get_and_discard(std::string url);
  void expect(const std::string& url, const std::string& body);

  SimCluster& cluster_;
  Rng rng_;
  std::map<std::string, Seen> certificates_;
  std::string admin_pem_;  // that `admin_` uses
  std::unique_ptr<client::HttpClient> admin_;
};

}  // namespace skiff::sim
