#include "network/load_balancer_plan.hpp"

#include <catch2/catch_test_macros.hpp>

namespace load_balancer_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

Document<corev1::Service> service(const std::string& text) {
  return Document<corev1::Service>(yaml(text));
}

Ptr<corev1::Node> node(const std::string& name, const std::string& ip,
                       const std::string& ready = "True", const std::string& labels = "{}") {
  return Ptr<corev1::Node>(api::Object::make(
      yaml("{metadata: {name: " + name + ", labels: " + labels +
           "}, status: {addresses: [{type: Hostname, address: " + name + "}, {type: InternalIP, " +
           "address: " + ip + "}], conditions: [{type: Ready, status: '" + ready + "'}]}}")));
}

std::string addresses(const Document<corev1::LoadBalancerStatus>& status) {
  std::string out;
  for (const auto entry : status->ingress()) out += entry.ip() + " ";
  return out;
}

}  // namespace

TEST_CASE("load balancers have the addresses of nodes") {
  const std::vector<Ptr<corev1::Node>> nodes = {
      node("a", "192.0.2.1"),
      node("b", "192.0.2.2"),
      node("c", "192.0.2.3", "Unknown"),
      node("d", "192.0.2.4", "True",
           "{node.kubernetes.io/exclude-from-external-load-balancers: ''}"),
  };
  const auto all = service("{spec: {type: LoadBalancer, ipFamilies: [IPv4]}}");
  CHECK(addresses(balancer_status(*all, nodes, {})) == "192.0.2.1 192.0.2.2 ");
  CHECK(balancer_status(*all, nodes, {})->ingress()[0].ip_mode().str() == "VIP");
  const auto local =
      service("{spec: {type: LoadBalancer, ipFamilies: [IPv4], externalTrafficPolicy: Local}}");
  CHECK(addresses(balancer_status(*local, nodes, {"b", "c"})) == "192.0.2.2 ");
  CHECK(balancer_status(*local, nodes, {}).json() == Value::object());
}

TEST_CASE("which LoadBalancer Services the built-in controller handles") {
  CHECK(wants_balancer(*service("{spec: {type: LoadBalancer}}")));
  CHECK_FALSE(
      wants_balancer(*service("{spec: {type: LoadBalancer, loadBalancerClass: a.example/b}}")));
  CHECK_FALSE(wants_balancer(*service("{spec: {type: NodePort}}")));
  const auto ports = service("{spec: {ports: [{port: 80}, {port: 53, protocol: UDP}]}}");
  CHECK(balancer_ports(*ports) == std::vector<std::string>{"TCP/80", "UDP/53"});
}

TEST_CASE("the oldest Service keeps a conflicting port") {
  const auto at = [](const char* time, const char* uid) {
    return service("{metadata: {creationTimestamp: '" + std::string(time) + "', uid: " + uid +
                   "}}");
  };
  const auto early = at("2026-01-01T00:00:00Z", "b"), late = at("2026-01-01T00:00:01Z", "a");
  CHECK(is_older(*early, *late));
  CHECK_FALSE(is_older(*late, *early));
  CHECK(is_older(*at("2026-01-01T00:00:00Z", "a"), *early));
}

}  // namespace load_balancer_plan_test
