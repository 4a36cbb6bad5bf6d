// The simulated cluster: the real API server, controllers, scheduler and kubelets on one event loop
// in virtual time. Components have their usual identities and permissions.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "csi.hpp"
#include "faults.hpp"
#include "host.hpp"
#include "monitor.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/agent/identity.hpp"
#include "skiff/program/membership/certificates.hpp"

namespace skiff::sim {

// Objects without a namespace are applied to this one.
inline constexpr const char* kNamespace = "work";

inline constexpr const char* kServerAddress = "192.0.2.1";
inline constexpr std::uint16_t kServerPort = 6443;
// Every pod responds on this port with the name of its node.
inline constexpr std::uint16_t kPodPort = 8080;

// Creates the server's certificates in `directory`. That is slow, so all seeds start from a copy.
membership::Identity make_identity(const std::string& directory);

// For a client that trusts the cluster's CA and presents `pair`.
http::TlsClientOptions client_tls(const membership::Identity& identity, const pki::KeyPair& pair);

// A part of the cluster that can be stopped and started.
class Process {
 public:
  Process(Timeline& timeline, Env shared, const std::string& name, Duration lag);
  virtual ~Process() = default;

  virtual Task<void> start() = 0;
  virtual Task<void> stop() = 0;

  ProcessClock clock;
  ProcessClock host_clock;  // for everything simulated around it, whose wake-ups do not count
  Env env;
  Env host_env;
  ApiFaults api_faults;
  bool running = false;

 protected:
  // Returns a client that bypasses HTTP and is subject to `api_faults`.
  client::Client& connect(registry::Registry& registry, registry::User user);

  TaskGroup tasks_;
};

class HttpsServer;
class SimCluster;

// How a node is connected to the server. Only with `direct` can the server connect to the node.
enum class Link : std::uint8_t { direct, firewall, nat };

// A host with a real agent: its connection to the server, and its kubelet.
class Machine final : public Process {
 public:
  Machine(SimCluster& cluster, std::uint32_t index);
  ~Machine() override;
  Task<void> start() override;
  Task<void> stop() override;
  // Loses what a reboot loses. Call while the kubelet is stopped.
  void reboot();
  // Applies `link`. If that or `partitioned` changes, the node's TCP connections are reset.
  void set_routes(bool partitioned);
  // Null until the agent has joined the cluster or loaded its certificates.
  const agent::NodeIdentity* identity() const;

  const std::string directory;
  const std::string number;
  Link link = Link::direct;
  ServiceFaults runtime_faults;  // also of the network
  ServiceFaults csi_faults;
  TimePoint disk_failing_until{};
  SimRuntime containers;
  SimNetwork network;
  runtime::ImageStore images;

 private:
  struct Components;
  struct Pods;
  Task<void> start_agent();
  Task<void> start_kubelet();

  SimCluster& cluster_;
  CsiNodePlugin csi_;
  std::unique_ptr<Pods> pods_;
  TaskGroup starting_;
  std::unique_ptr<Components> components_;
};

// Runs one seed and is never destroyed: the process ends instead.
class SimCluster {
 public:
  // `directory` holds a copy of the directory of `identity`.
  SimCluster(std::uint64_t seed, std::string directory, membership::Identity identity, bool trace);

  void run_for(Duration duration);
  // Time advances while the task waits. Abandons the run if it does not end.
  void run(Task<void> task);
  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    run(store_result(std::move(task), &out));
    return std::move(*out);
  }
  TimePoint now() { return timeline.clock().now(); }

  // Both do nothing if the process is in that state. The API server must run while others do.
  void start(Process& process);
  void stop(Process& process);
  // In the order in which they start: the API server, the controllers, the machines.
  std::vector<Process*> processes();
  void start_all();
  void stop_all();

  client::Client& client() { return *admin; }
  // Applies one object server-side, and returns where it is.
  Result<client::Ref> apply(const std::string& yaml);
  std::vector<api::ObjectPtr> list(const client::Ref& ref);

  asio::io_context io{1};
  Timeline timeline;
  SeededRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{0};
  OffloadPool offload{2, [this] { return timeline.clock().sleep_for(1ms); }};
  Env env;
  Monitor monitor;
  const std::string directory;
  membership::Identity identity;
  std::string join_token;
  Disks disks;
  std::unique_ptr<store::Store> store;
  std::unique_ptr<apiserver::ServiceAccountTokens> tokens;
  std::unique_ptr<registry::Registry> registry;  // null while the API server is stopped
  std::unique_ptr<client::Client> admin;
  HttpsServer* https = nullptr;  // null while the API server is stopped
  TaskGroup requests;            // of users, in the background
  std::unique_ptr<Process> api_server;
  std::unique_ptr<Process> controllers;  // and the scheduler
  std::vector<std::unique_ptr<Machine>> machines;

 private:
  template <class T>
  static Task<void> store_result(Task<T> task, std::optional<T>* out) {
    out->emplace(co_await std::move(task));
  }
};

}  // namespace skiff::sim
