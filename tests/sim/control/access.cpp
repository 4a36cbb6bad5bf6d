#include "access.hpp"

#include <fmt/format.h>

#include "https_server.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/files.hpp"
#include "sockets.hpp"

namespace skiff::sim {

void AccessChecker::check_credentials() {
  const membership::Identity& server = cluster_.identity;
  check_certificate("the API server's serving certificate", server.server);
  check_certificate("the API server's client certificate", server.kubelet_client);
  check_certificate("the administrator's certificate", server.admin);
  for (const auto& machine : cluster_.machines) {
    const auto& name = machine->clock.name();
    const agent::NodeIdentity* identity = machine->identity();
    if (identity == nullptr) abandon_run("credentials: " + name + " has not started");
    check_certificate("the client certificate of " + name, identity->client);
    check_certificate("the serving certificate of " + name, identity->serving);
    check_tokens(*machine);
  }
}

void AccessChecker::check_certificate(const std::string& what, const pki::KeyPair& pair) {
  Seen& seen = certificates_[what];
  if (seen.pem != pair.certificate_pem) {
    seen.pem = pair.certificate_pem;
    seen.certificate = pki::Certificate::from_pem(seen.pem).value();
  }
  if (seen.first_pem.empty()) seen.first_pem = seen.pem;
  const WallTime now = cluster_.env.clock->wall();
  if (now < seen.certificate->not_before() || now > seen.certificate->not_after()) {
    abandon_run("credentials: " + what + " is not valid");
  }
}

void AccessChecker::check_renewed() const {
  for (const auto& [what, seen] : certificates_) {
    if (seen.pem == seen.first_pem) abandon_run("credentials: " + what + " was not renewed");
  }
}

void AccessChecker::check_tokens(Machine& machine) {
  for (const runtime::ContainerStatus& c : machine.containers.list_containers()) {
    if (c.state != runtime::ContainerState::running) continue;
    for (const runtime::Mount& mount : c.config.mounts) {
      if (mount.container_path != "/token" && !mount.container_path.ends_with("serviceaccount"))
        continue;
      const runtime::SandboxConfig pod = machine.containers.sandbox_status(c.sandbox_id)->config;
      if (cluster_.monitor.is_deleted(pod.uid)) continue;
      const Result<std::string> token = files::read(mount.host_path + "/token");
      const auto verified = cluster_.tokens->verify(token ? *token : "", {});
      if (!verified) abandon_run("credentials: pod " + pod.name + ": " + verified.error().message);
    }
  }
}

Task<Result<http::ClientResponse>> AccessChecker::get(std::string url) {
  const membership::Identity& identity = cluster_.identity;
  if (std::exchange(admin_pem_, identity.admin.certificate_pem) != admin_pem_) {
    client::ClusterAccess access;
    access.server = fmt::format("https://{}:{}", kServerAddress, kServerPort);
    access.tls = client_tls(identity, identity.admin);
    if (!admin_) admin_ = std::make_unique<client::HttpClient>(cluster_.env, access);
    admin_->set_access(std::move(access)).value();
  }
  http::ClientRequest request;
  request.url = std::move(url);
  return admin_->request(std::move(request));
}

Task<void> AccessChecker::get_and_discard(std::string url) { (void)co_await get(std::move(url)); }

std::string AccessChecker::pod_url(const Machine& machine) {
  for (const api::ObjectPtr& object : cluster_.list(client::resources::kPods)) {
    const api::corev1::Pod pod(object->root());
    if (pod.spec().node_name() != machine.clock.name()) continue;
    if (object->deleting() || !api::is_ready(object->root())) continue;
    return "/api/v1/namespaces/" + object->ns() + "/pods/" + object->name() + ":";
  }
  return "";
}

void AccessChecker::expect(const std::string& url, const std::string& body) {
  const Result<http::ClientResponse> response = cluster_.run(get(url));
  if (response && response->status == 200 && response->body == body) return;
  abandon_run("tunnel: GET " + url + ": " + (response ? response->body : response.error().message));
}

void AccessChecker::check_nodes_respond() {
  for (const auto& machine : cluster_.machines) {
    const auto& name = machine->clock.name();
    expect("/api/v1/nodes/" + name + "/proxy/healthz", "ok");
    const std::string pod = pod_url(*machine);
    if (!pod.empty()) expect(pod + std::to_string(kPodPort) + "/proxy/", name);
    const bool tunneled = !cluster_.https->tunnels().local_endpoint(name, "").empty();
    if (tunneled == (machine->link == Link::direct)) {
      abandon_run("tunnel: " + name + (tunneled ? " has one that it does not need" : " has none"));
    }
  }
}

void AccessChecker::use_tunnels(std::uint64_t count) {
  const std::string pod = pod_url(*cluster_.machines[rng_.below(cluster_.machines.size())]);
  if (pod.empty()) return;
  cluster_.monitor.note(fmt::format("{} requests to {}", count, pod));
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::uint64_t port = rng_.percent(30) ? kPodPort : 1 + rng_.below(60'000);
    cluster_.requests.spawn("request", get_and_discard(pod + std::to_string(port) + "/proxy/"));
  }
}

void AccessChecker::check_tunnels_close() {
  admin_.reset();
  admin_pem_.clear();
  cluster_.run_for(150s);  // idle connections time out
  for (const TcpSocket& socket : tcp_sockets()) {
    if (socket.listening ? socket.port == kServerPort || socket.port == kPodPort
                         : !socket.connected)
      continue;
    abandon_run(fmt::format("leak: a socket on {}:{} is open", socket.address, socket.port));
  }
  for (const auto& machine : cluster_.machines) {
    if (cluster_.https->tunnels().local_endpoint(machine->clock.name(), "").empty()) continue;
    abandon_run("leak: the tunnel of " + machine->clock.name() + " outlives its node");
  }
}

}  // namespace skiff::sim
