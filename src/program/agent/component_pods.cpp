#include "skiff/program/agent/component_pods.hpp"

#include <csignal>

#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::agent {
namespace {

constexpr const char* kComponentPodManifest = R"({
  "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "kube-system"},
  "spec": {
    "priorityClassName": "system-node-critical", "priority": 2000001000,
    "dnsPolicy": "Default", "enableServiceLinks": false, "terminationGracePeriodSeconds": 1}})";
constexpr const char* kComponentPodContainer = R"({
  "name": "pause", "imagePullPolicy": "Never",
  "securityContext": {
    "runAsUser": 65535, "runAsNonRoot": true, "allowPrivilegeEscalation": false,
    "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"}}})";

std::string component_pod_manifest(const controllers::ComponentPods::Spec& spec) {
  api::Document<api::corev1::Container> container(api::parse_json(kComponentPodContainer).value());
  container.edit().set_image(runtime::kPauseImage);
  container.edit().set_ports(api::ListView<api::corev1::ContainerPort>(spec.ports));
  api::Document<api::corev1::Pod> pod(api::parse_json(kComponentPodManifest).value());
  pod.edit().metadata().set_name(spec.name).set_labels(api::MapView<std::string>(spec.labels));
  pod.edit().spec().containers().add(std::move(container));
  return api::to_json(pod.json());
}

// A pod from the API can have the same name and annotations, but its UID is a UUID.
bool is_static_system_pod(api::corev1::Pod pod) {
  return pod.ns() == "kube-system" && pod.uid().find('-') == std::string::npos;
}

}  // namespace

sys::PodNamespace& NodeComponentPods::add(const Spec& spec) {
  Pod& pod = pods_.try_emplace(spec.name + "-" + node_name_, env_.executor).first->second;
  pod.manifest = component_pod_manifest(spec);
  return pod.name_space;
}

std::vector<std::string> NodeComponentPods::manifests() const {
  std::vector<std::string> out;
  for (const auto& [name, pod] : pods_) out.push_back(pod.manifest);
  return out;
}

Task<Result<network::PodAddress>> NodeComponentPods::attach(network::Sandbox sandbox) {
  SKIFF_CO_TRY(const network::PodAddress address, co_await network_->attach(sandbox));
  const api::corev1::Pod pod(sandbox.pod->root());
  if (const auto own = pods_.find(pod.name()); own != pods_.end() && is_static_system_pod(pod)) {
    if (sandbox.netns_path.empty())
      co_return unavailable("the container runtime does not name the pod's network namespace");
    own->second.sandbox_id = sandbox.id;
    own->second.name_space.set({sandbox.netns_path, address.all()});
  }
  co_return address;
}

Task<Result<void>> NodeComponentPods::detach(std::string sandbox_id) {
  for (auto& [name, pod] : pods_) {
    if (pod.sandbox_id == sandbox_id) pod.name_space.set({});
  }
  return network_->detach(std::move(sandbox_id));
}

int pause_container_main(std::vector<std::string>) {
  sigset_t stop;
  sigemptyset(&stop);
  sigaddset(&stop, SIGTERM);
  ::sigprocmask(SIG_BLOCK, &stop, nullptr);
  int received = 0;
  return ::sigwait(&stop, &received);
}

}  // namespace skiff::agent
