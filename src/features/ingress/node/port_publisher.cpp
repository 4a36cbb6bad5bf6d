#include "node/port_publisher.hpp"

#include "skiff/api/controller/port_users.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

constexpr const char* kPortOwner = "ingress";

}  // namespace

PortPublisher::PortPublisher(Env env, client::Client& client, client::InformerFactory& informers,
                             std::string node_name)
    : env_(env),
      node_name_(std::move(node_name)),
      nodes_(informers),
      services_(informers),
      pods_(informers, api::select_by_node(node_name_)),
      annotator_({env, &client, &informers}, node_name_) {}

Task<void> PortPublisher::adopt_reservations() {
  co_await nodes_.wait_synced();
  co_await services_.wait_synced();
  co_await pods_.wait_synced();
  for (const auto& port : wellknown::reserved_ports(nodes_.get("", node_name_)->json())) {
    if (port.owner == kPortOwner) adopted_.insert(port.number);
  }
}

std::string PortPublisher::user_of(std::uint16_t port) const {
  if (adopted_.contains(port)) return "";
  const std::string name = wellknown::port_name("TCP", port);
  const auto node = nodes_.get("", node_name_);
  for (const auto& service : services_.all()) {
    if (controllers::balancer_ports_on(*service, *node).contains(name) ||
        controllers::direct_ports_on(*service, *node).contains(name)) {
      return "Service " + service->key().to_string();
    }
  }
  for (const auto& pod : pods_.all()) {
    if (controllers::host_ports_of(*pod).contains(name)) return "pod " + pod->key().to_string();
  }
  return "";
}

bool PortPublisher::yields_ports() const {
  return nodes_.get("", node_name_)->labels().contains(wellknown::kLocalCluster);
}

std::vector<MovedPort> PortPublisher::moved_ports(WebPorts web) const {
  const auto node = nodes_.get("", node_name_);
  const Result<api::Value> forwarded =
      api::parse_json(node->annotations()[wellknown::kForwardedPorts]);
  if (!forwarded) return {};
  std::vector<MovedPort> moved;
  for (const auto& [name, value] : forwarded->members()) {
    const std::string_view key = name;
    std::optional<std::uint16_t> port;
    if (key == "http") port = web.http;
    if (key == "https") port = web.https;
    if (key.starts_with("TCP/")) port = parse_integer<std::uint16_t>(key.substr(4));
    const auto on_host = static_cast<std::uint16_t>(value.as_int());
    if (port && *port != on_host) moved.push_back({*port, on_host});
  }
  return moved;
}

void PortPublisher::on_change(std::function<void()> changed) {
  pods_.add_handler([this, changed](const auto& before, const auto& now) {
    if (yields_ports() && controllers::host_ports_of(*before) != controllers::host_ports_of(*now))
      changed();
  });
  services_.add_handler([this, changed](const auto&, const auto& now) {
    const auto node = nodes_.get("", node_name_);
    if (yields_ports() && !controllers::direct_ports_on(*now, *node).empty()) changed();
  });
  nodes_.add_handler([this, changed](const auto& before, const auto& now) {
    if (now->name() != node_name_ || !yields_ports()) return;
    const auto forwarded = [](const auto& node) {
      return node->annotations()[wellknown::kForwardedPorts];
    };
    if (!before || forwarded(before) != forwarded(now)) changed();
  });
}

void PortPublisher::start(TaskGroup& group) {
  publish();
  annotator_.start(group);
  if (!adopted_.empty()) group.spawn("adopted ports", expire_adopted());
}

void PortPublisher::set(std::vector<ProxyPort> ports) {
  ports_ = std::move(ports);
  for (const ProxyPort& port : ports_) adopted_.erase(port.number);
  publish();
}

void PortPublisher::publish() {
  std::set<std::uint16_t> reserved = adopted_;
  for (const ProxyPort& port : ports_) {
    if (port.error.empty()) reserved.insert(port.number);
  }
  std::vector<std::string> names, numbers;
  for (const std::uint16_t port : reserved) {
    if (yields_ports()) numbers.push_back(fmt::to_string(port));
    if (!yields_ports()) names.push_back(wellknown::port_name("TCP", port));
  }
  annotator_.set(wellknown::kOpenProxyPorts, join(numbers, ","));
  annotator_.set(kPortsAnnotation, format_proxy_ports(ports_));
  annotator_.set(wellknown::reserved_ports_annotation(kPortOwner), join(names, ","));
}

// Gateways are read later than Ingresses.
Task<void> PortPublisher::expire_adopted() {
  co_await env_.clock->sleep_for(30s);
  adopted_.clear();
  publish();
}

}  // namespace skiff::ingress
