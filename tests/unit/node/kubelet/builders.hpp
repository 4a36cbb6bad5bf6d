// Builders for pods (from YAML) and their runtime state.
#pragma once

#include <sstream>
#include <string>

#include "pod/plan.hpp"

namespace skiff::kubelet::builders {

inline api::Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

// default/web with uid "u1".
inline api::Value pod(const std::string& spec, const std::string& metadata = "{}") {
  api::Value pod = api::Value::object({{"apiVersion", "v1"}, {"kind", "Pod"}});
  api::Value meta = yaml(metadata);
  meta.set("name", "web");
  meta.set("namespace", "default");
  meta.set("uid", "u1");
  pod.set("metadata", std::move(meta));
  pod.set("spec", yaml(spec));
  return pod;
}

inline api::Document<corev1::Pod> typed_pod(const std::string& spec,
                                            const std::string& metadata = "{}") {
  return api::Document<corev1::Pod>(pod(spec, metadata));
}

inline runtime::ContainerStatus ended(const std::string& name, int code, std::string id = "") {
  runtime::ContainerStatus s;
  s.id = id.empty() ? "id-" + name : std::move(id);
  s.config.name = name;
  s.state = runtime::ContainerState::exited;
  s.exit_code = code;
  return s;
}

inline runtime::ContainerStatus running(const std::string& name) {
  runtime::ContainerStatus s = ended(name, 0);
  s.state = runtime::ContainerState::running;
  return s;
}

// "a=run b=0 c=1 d=created": running and healthy, exited with a code, created. "a=starting": its
// startup probe has not succeeded; "a=unready"; "a=unhealthy": its liveness probe failed.
inline Observed observed(const std::string& states, bool sandbox_ready = true) {
  Observed out;
  out.sandbox_ready = sandbox_ready;
  out.sandbox_existed = sandbox_ready || !states.empty();
  std::istringstream in(states);
  for (std::string entry; in >> entry;) {
    const std::string name = entry.substr(0, entry.find('='));
    const std::string state = entry.substr(entry.find('=') + 1);
    if (std::isdigit(static_cast<unsigned char>(state[0])) != 0) {
      out.containers[name] = ended(name, std::stoi(state));
      continue;
    }
    out.containers[name] = running(name);
    if (state == "created") {
      out.containers[name].state = runtime::ContainerState::created;
      continue;
    }
    Health health{true, true, std::nullopt};
    if (state == "starting") health = {false, false, std::nullopt};
    if (state == "unready") health.ready = false;
    if (state == "unhealthy") health.failed_probe = ProbeType::liveness;
    out.health[name] = health;
  }
  return out;
}

}  // namespace skiff::kubelet::builders
