// Machine `N` has the node IP 192.0.2.1N, its kubelet listens on 127.0.1.1N, and its pods all
// respond at 127.0.2.1N. It knows the server as 198.51.100.1N, so that its connections have their
// own route.
#include <filesystem>
#include <fstream>

#include "cluster.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/program/agent/server_connection.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "sockets.hpp"

namespace skiff::sim {
namespace {

namespace fs = std::filesystem;

runtime::ImageOptions image_options(const std::string& directory) {
  runtime::ImageOptions options;
  options.root = directory + "/images";
  return options;
}

daemon::NodeOptions agent_options(const Machine& machine) {
  daemon::NodeOptions options;
  options.agent = true;
  options.data_dir = machine.directory;
  options.node_name = machine.clock.name();
  options.ips = {*netlink::IpAddress::parse("192.0.2.1" + machine.number)};
  options.bind_address = *netlink::IpAddress::parse("127.0.1.1" + machine.number);
  return options;
}

http::TlsServerOptions kubelet_tls(const agent::NodeIdentity& identity) {
  http::TlsServerOptions tls;
  tls.identity = joining::tls_identity(identity.serving);
  tls.client_ca_pem = identity.ca_pem;
  return tls;
}

}  // namespace

struct Machine::Pods final : http::Handler {
  Pods(Env env, std::string name, http::ServerOptions options)
      : node(std::move(name)), server(env, *this, std::move(options)) {
    server.listen().value();
  }
  Task<void> handle(http::Request, http::Exchange& exchange) override {
    exchange.respond(http::Response::text(200, node));
    co_return;
  }
  std::string node;
  http::Server server;
};

// What the agent's process holds in memory.
struct Machine::Components {
  Components(Machine& machine)
      : clock(machine.clock), env(machine.env), options(agent_options(machine)) {
    env.clock = &clock;
  }
  OffsetClock clock;
  Env env;
  daemon::NodeOptions options;
  std::unique_ptr<agent::ServerConnection> connection;
  std::unique_ptr<client::InformerFactory> informers;
  std::unique_ptr<kubelet::Kubelet> kubelet;
};

Machine::Machine(SimCluster& cluster, std::uint32_t index)
    : Process(cluster.timeline, cluster.env, "node-" + std::to_string(index), 0s),
      directory(cluster.directory + "/" + clock.name()),
      number(std::to_string(index)),
      runtime_faults(host_clock, cluster.random.next()),
      csi_faults(host_clock, cluster.random.next()),
      containers(host_env, cluster.monitor, runtime_faults, cluster.random.next()),
      network(runtime_faults, index),
      images(env, image_options(directory)),
      cluster_(cluster),
      csi_(host_env, clock.name(), cluster.disks, cluster.monitor, csi_faults),
      starting_(env.executor) {
  fs::create_directories(directory + "/kubelet/plugins_registry");
  csi_.listen(directory + "/kubelet/plugins_registry/disks.sock");
  std::ofstream(directory + "/program") << "never run";
  images.register_builtin("app:1", directory + "/program", {});
  cluster.run(images.open()).value();
  http::ServerOptions pods;
  pods.address = "127.0.2.1" + number;
  pods.port = kPodPort;
  set_route("10.43." + number + ".", {pods.address, "127.0.0.1"});
  pods_ = std::make_unique<Pods>(host_env, clock.name(), std::move(pods));
  link = static_cast<Link>(cluster.random.below(3));
  set_routes(false);
}

Machine::~Machine() = default;

void Machine::set_routes(bool partitioned) {
  const std::string node_ip = "192.0.2.1" + number;
  const std::string source = link == Link::nat ? "203.0.113.1" : node_ip;
  set_route("198.51.100.1" + number, {partitioned ? "" : kServerAddress, source});
  const bool reachable = link == Link::direct && !partitioned;
  set_route(node_ip, {reachable ? "127.0.1.1" + number : "", kServerAddress});
}

const agent::NodeIdentity* Machine::identity() const {
  return components_ && components_->kubelet ? &components_->connection->identity() : nullptr;
}

// The agent may have to wait for the server, so it starts in the background.
Task<void> Machine::start() {
  starting_.spawn("start", start_agent());
  co_return;
}

Task<void> Machine::start_agent() {
  for (;;) {
    components_ = std::make_unique<Components>(*this);
    Components& c = *components_;
    const std::vector servers{fmt::format("https://198.51.100.1{}:{}", number, kServerPort)};
    c.connection = std::make_unique<agent::ServerConnection>(c.env, c.clock, c.options, servers,
                                                             cluster_.join_token);
    const Result<void> opened = co_await c.connection->open();
    if (opened) break;
    // The process would exit, and the service manager would start it again.
    log::warn("sim", "the agent failed to start", {{"error", opened.error()}});
    co_await clock.sleep_for(5s);
  }
  co_await start_kubelet();
  const auto adopt = [c = components_.get()] {
    c->kubelet->set_tls(kubelet_tls(c->connection->identity()), {}).value();
  };
  components_->connection->start(tasks_, netlink::Ranges::parse("10.43.0.0/16").value(), adopt);
}

Task<void> Machine::start_kubelet() {
  (void)co_await containers.recover();
  network.recover(containers);
  Components& c = *components_;
  kubelet::Options options;
  options.node_name = clock.name();
  options.node_ip = c.options.node_ip();
  options.node_labels["kubelet"] = "real";
  options.root_dir = directory + "/kubelet";
  options.storage_dir = directory + "/storage";
  options.memory_dir = directory + "/memory";
  options.log_dir = directory + "/logs";
  options.cluster_dns = "10.96.0.10";
  // The run must not depend on the real machine's free memory and disk space.
  options.eviction_hard.clear();
  options.image_gc_high = 100;
  options.bind_address = c.options.bind_address.to_string();
  options.tls = kubelet_tls(c.connection->identity());
  client::Client& client = connect(*cluster_.registry, registry::node_user(clock.name()));
  c.informers = std::make_unique<client::InformerFactory>(c.env, client);
  c.kubelet = std::make_unique<kubelet::Kubelet>(c.env, client, *c.informers, containers, images,
                                                 &network, std::move(options));
  c.informers->start(tasks_);
  const Result<void> started = co_await c.kubelet->start(tasks_);
  started.value();
}

Task<void> Machine::stop() {
  co_await starting_.cancel_and_join();
  starting_.reopen();  // for the next start
  if (components_ && components_->kubelet) co_await components_->kubelet->stop();
  co_await tasks_.cancel_and_join();
  tasks_.reopen();  // for the next start
  components_.reset();
}

void Machine::reboot() {
  containers.reboot();
  std::error_code ec;
  fs::remove_all(directory + "/memory", ec);
  for (auto& [handle, disk] : cluster_.disks) {
    if (disk.node == clock.name()) disk = Disk{disk.node};
  }
  cluster_.monitor.node_rebooted(clock.name());
}

}  // namespace skiff::sim
