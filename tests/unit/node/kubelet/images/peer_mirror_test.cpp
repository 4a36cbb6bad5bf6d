// Tests peer selection for image layers.
#include "images/peer_mirror.hpp"

#include <catch2/catch_test_macros.hpp>
#include "skiff/api/wellknown/virtual_node.hpp"

namespace peer_mirror_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

Ptr<corev1::Node> node(const std::string& name, const std::string& address,
                       const std::string& image, const std::string& ready = "True",
                       const std::string& annotations = "{}") {
  const std::string text =
      "{apiVersion: v1, kind: Node, metadata: {name: " + name + ", annotations: " + annotations +
      "}, status: {addresses: [{type: Hostname, address: x}, {type: InternalIP, "
      "address: '" +
      address + "'}], conditions: [{type: Ready, status: '" + ready + "'}], images: [{names: ['" +
      image + "']}]}}";
  return Ptr<corev1::Node>(api::Object::make(api::parse_yaml(text).value()));
}

}  // namespace

TEST_CASE("layers are requested first from nodes that have the image") {
  skiff::wellknown::declare_virtual_nodes([](const skiff::api::Value& object) {
    return skiff::api::ObjectView(object).annotations().contains("test/virtual");
  });
  const std::vector<Ptr<corev1::Node>> nodes = {
      node("own", "10.0.0.1", "hub.test/web:1"),
      node("other", "10.0.0.2", "hub.test/website:1"),
      node("by-digest", "10.0.0.3", "hub.test/web@sha256:0"),
      node("silent", "10.0.0.4", "hub.test/web:1", "Unknown"),
      node("played", "10.0.0.5", "hub.test/web:1", "True", "{test/virtual: 'true'}"),
      node("six", "fd00::6", "hub.test/web:2"),
  };
  CHECK(peers_for("hub.test/web", nodes, "own") ==
        std::vector<std::string>{"https://10.0.0.3:10250", "https://[fd00::6]:10250",
                                 "https://10.0.0.2:10250"});
}

}  // namespace peer_mirror_test
