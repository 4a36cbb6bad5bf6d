// kubectl describe for pods and pod templates.
#include <fmt/format.h>

#include <algorithm>

#include "describe/description.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/object.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

const char* truth(bool b) { return b ? "True" : "False"; }

// In a template everything is one space further to the right than in a pod.
std::string shifted(bool is_template, std::string_view text) {
  return std::string(is_template ? " " : "") + std::string(text);
}

void ports(Description& out, const Value& container) {
  std::string inside;
  std::string outside;
  for (const Value& p : container["ports"].items()) {
    std::string suffix = "/" + std::string(p["protocol"].as_string_or("TCP"));
    if (const std::string& name = p["name"].as_string(); !name.empty()) suffix += " (" + name + ")";
    const char* comma = inside.empty() ? "" : ", ";
    inside += fmt::format("{}{}{}", comma, p["containerPort"].as_int(), suffix);
    outside += fmt::format("{}{}{}", comma, p["hostPort"].as_int(), suffix);
  }
  const bool several = container["ports"].size() > 1;
  out.field(2, several ? "Ports" : "Port", inside.empty() ? "<none>" : inside);
  out.field(2, several ? "Host Ports" : "Host Port", outside.empty() ? "<none>" : outside);
}

void words(Description& out, const char* label, const Value& list) {
  if (list.empty()) return;
  out.line(2, std::string(label) + ":");
  for (const Value& word : list.items()) {
    for (std::string_view rest = word.as_string();;) {
      const std::size_t end = rest.find('\n');
      out.line(3, rest.substr(0, end));
      if (end == std::string_view::npos) break;
      rest.remove_prefix(end + 1);
    }
  }
}

void state(Description& out, const char* label, const Value& state) {
  if (const Value& running = state["running"]; running.is_object()) {
    out.field(2, label, "Running");
    out.field(3, "Started", long_time(running["startedAt"]));
    return;
  }
  const Value& ended = state["terminated"];
  const Value& now = ended.is_object() ? ended : state["waiting"];
  out.field(2, label, ended.is_object() ? "Terminated" : "Waiting");
  if (const std::string& reason = now["reason"].as_string(); !reason.empty()) {
    out.field(3, "Reason", reason);
  }
  if (!ended.is_object()) return;
  if (const std::string& message = ended["message"].as_string(); !message.empty()) {
    out.field(3, "Message", message);
  }
  out.field(3, "Exit Code", std::to_string(ended["exitCode"].as_int()));
  if (ended["signal"].as_int() > 0) {
    out.field(3, "Signal", std::to_string(ended["signal"].as_int()));
  }
  out.field(3, "Started", long_time(ended["startedAt"]));
  out.field(3, "Finished", long_time(ended["finishedAt"]));
}

void quantities(Description& out, const char* label, const Value& map) {
  if (map.empty()) return;
  out.line(2, std::string(label) + ":");
  for (const auto& [name, value] : sorted_members(map)) out.field(3, name, text_of(*value));
}

std::string probe_text(const Value& probe) {
  std::string what = "unknown";
  if (const Value& http = probe["httpGet"]; http.is_object()) {
    what = fmt::format("http-get {}://{}:{}{}", lower(http["scheme"].as_string_or("HTTP")),
                       http["host"].as_string(), text_of(http["port"]),
                       http["path"].as_string_or("/"));
  } else if (const Value& tcp = probe["tcpSocket"]; tcp.is_object()) {
    what = fmt::format("tcp-socket {}:{}", tcp["host"].as_string(), text_of(tcp["port"]));
  } else if (const Value& grpc = probe["grpc"]; grpc.is_object()) {
    what = fmt::format("grpc <pod>:{} {}", grpc["port"].as_int(), grpc["service"].as_string());
  } else if (const Value& exec = probe["exec"]; exec.is_object()) {
    std::string command;
    for (const Value& word : exec["command"].items()) {
      command += (command.empty() ? "" : " ") + word.as_string();
    }
    what = "exec [" + command + "]";
  }
  return fmt::format("{} delay={}s timeout={}s period={}s #success={} #failure={}", what,
                     probe["initialDelaySeconds"].as_int(), probe["timeoutSeconds"].as_int(),
                     probe["periodSeconds"].as_int(), probe["successThreshold"].as_int(),
                     probe["failureThreshold"].as_int());
}

// Resolves a downward API field path, such as "metadata.name" or "status.podIP".
std::string field_of(const Value& pod, const std::string& path) {
  const Value* at = &pod;
  for (std::string_view rest = path; !rest.empty();) {
    const std::size_t end = std::min(rest.find('.'), rest.size());
    at = &(*at)[rest.substr(0, end)];
    rest.remove_prefix(std::min(end + 1, rest.size()));
  }
  return at->is_string() ? at->as_string() : "";
}

void variable(Description& out, const Value& e, const Value& pod) {
  const std::string& name = e["name"].as_string();
  const Value& from = e["valueFrom"];
  if (const Value& field = from["fieldRef"]; field.is_object()) {
    const std::string& path = field["fieldPath"].as_string();
    out.field(3, name,
              fmt::format("{} ({}:{})", field_of(pod, path), field["apiVersion"].as_string_or("v1"),
                          path));
  } else if (const Value& resource = from["resourceFieldRef"]; resource.is_object()) {
    out.field(3, name, fmt::format("({})", resource["resource"].as_string()));
  } else if (from.is_object()) {
    const bool secret = from.has("secretKeyRef");
    const Value& key = from[secret ? "secretKeyRef" : "configMapKeyRef"];
    out.field(3, name,
              fmt::format("<set to the key '{}' {} '{}'>\tOptional: {}", key["key"].as_string(),
                          secret ? "in secret" : "of config map", key["name"].as_string(),
                          key["optional"].as_bool()));
  } else {
    std::string label = name + ":";
    for (std::string_view rest = e["value"].as_string();;) {
      const std::size_t end = rest.find('\n');
      out.line(3, label + "\t" + std::string(rest.substr(0, end)));
      label.clear();
      if (end == std::string_view::npos) break;
      rest.remove_prefix(end + 1);
    }
  }
}

void environment(Description& out, const Value& container, const Value& pod) {
  if (const Value& sources = container["envFrom"]; !sources.empty()) {
    out.line(2, "Environment Variables from:");
    for (const Value& source : sources.items()) {
      const bool secret = source.has("secretRef");
      const Value& from = source[secret ? "secretRef" : "configMapRef"];
      const std::string& prefix = source["prefix"].as_string();
      out.line(3, fmt::format("{}\t{}{}\tOptional: {}", from["name"].as_string(),
                              secret ? "Secret" : "ConfigMap",
                              prefix.empty() ? "" : " with prefix '" + prefix + "'",
                              from["optional"].as_bool()));
    }
  }
  out.line(2, container["env"].empty() ? "Environment:\t<none>" : "Environment:");
  for (const Value& e : container["env"].items()) variable(out, e, pod);
}

void mounts(Description& out, const Value& container) {
  std::vector<std::string> lines;
  for (const Value& m : container["volumeMounts"].items()) {
    std::string flags = m["readOnly"].as_bool() ? "ro" : "rw";
    if (const std::string& path = m["subPath"].as_string(); !path.empty()) {
      flags += ",path=\"" + path + "\"";
    }
    lines.push_back(
        fmt::format("{} from {} ({})", m["mountPath"].as_string(), m["name"].as_string(), flags));
  }
  std::sort(lines.begin(), lines.end());
  out.line(2, lines.empty() ? "Mounts:\t<none>" : "Mounts:");
  for (const std::string& line : lines) out.line(3, line);
  if (container["volumeDevices"].empty()) return;
  out.line(2, "Devices:");
  for (const Value& d : container["volumeDevices"].items()) {
    out.line(3, d["devicePath"].as_string() + " from " + d["name"].as_string());
  }
}

void container(Description& out, const Value& c, const Value* status, const Value& pod) {
  if (status != nullptr) out.field(2, "Container ID", (*status)["containerID"].as_string());
  out.field(2, "Image", c["image"].as_string());
  if (status != nullptr) out.field(2, "Image ID", (*status)["imageID"].as_string());
  ports(out, c);
  if (const std::string& type = c["securityContext"]["seccompProfile"]["type"].as_string();
      !type.empty()) {
    out.field(2, "SeccompProfile", type);
  }
  words(out, "Command", c["command"]);
  words(out, "Args", c["args"]);
  if (status != nullptr) {
    state(out, "State", (*status)["state"]);
    if ((*status)["lastState"].has("terminated")) {
      state(out, "Last State", (*status)["lastState"]);
    }
    out.field(2, "Ready", truth((*status)["ready"].as_bool()));
    out.field(2, "Restart Count", std::to_string((*status)["restartCount"].as_int()));
  }
  quantities(out, "Limits", c["resources"]["limits"]);
  quantities(out, "Requests", c["resources"]["requests"]);
  for (const auto& [label, name] :
       {std::pair("Liveness", "livenessProbe"), std::pair("Readiness", "readinessProbe"),
        std::pair("Startup", "startupProbe")}) {
    if (c.has(name)) out.field(2, label, probe_text(c[name]));
  }
  environment(out, c, pod);
  mounts(out, c);
}

void projected(Description& out, const Value& sources) {
  for (const Value& s : sources.items()) {
    if (s.has("secret")) {
      out.field(2, "SecretName", s["secret"]["name"].as_string());
      out.field(2, "Optional", text_of(s["secret"]["optional"]));
    } else if (s.has("downwardAPI")) {
      out.field(2, "DownwardAPI", "true");
    } else if (s.has("configMap")) {
      const Value& map = s["configMap"];
      out.field(2, "ConfigMapName", map["name"].as_string());
      out.field(2, "Optional", map["optional"].as_bool() ? "true" : "false");
    } else if (s.has("serviceAccountToken")) {
      out.field(2, "TokenExpirationSeconds",
                text_of(s["serviceAccountToken"]["expirationSeconds"]));
    }
  }
}

void volume(Description& out, const Value& v) {
  const auto type = [&](const char* text) { out.field(2, "Type", text); };
  const auto optional = [](const Value& source) { return truth(source["optional"].as_bool()); };
  if (const Value& empty = v["emptyDir"]; empty.is_object()) {
    type("EmptyDir (a temporary directory that shares a pod's lifetime)");
    out.field(2, "Medium", empty["medium"].as_string());
    out.field(2, "SizeLimit", empty.has("sizeLimit") ? text_of(empty["sizeLimit"]) : "<unset>");
  } else if (const Value& host = v["hostPath"]; host.is_object()) {
    type("HostPath (bare host directory volume)");
    out.field(2, "Path", host["path"].as_string());
    out.field(2, "HostPathType", host["type"].as_string());
  } else if (const Value& map = v["configMap"]; map.is_object()) {
    type("ConfigMap (a volume populated by a ConfigMap)");
    out.field(2, "Name", map["name"].as_string());
    out.field(2, "Optional", lower(optional(map)));
  } else if (const Value& secret = v["secret"]; secret.is_object()) {
    type("Secret (a volume populated by a Secret)");
    out.field(2, "SecretName", secret["secretName"].as_string());
    out.field(2, "Optional", lower(optional(secret)));
  } else if (const Value& claim = v["persistentVolumeClaim"]; claim.is_object()) {
    type("PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)");
    out.field(2, "ClaimName", claim["claimName"].as_string());
    out.field(2, "ReadOnly", lower(truth(claim["readOnly"].as_bool())));
  } else if (v.has("projected")) {
    type("Projected (a volume that contains injected data from multiple sources)");
    projected(out, v["projected"]["sources"]);
  } else {
    for (const api::Member& m : v.members()) {
      if (m.name == "name") continue;
      out.field(2, "Type", m.name);
      for (const api::Member& part : m.value.members()) {
        out.field(2, part.name, text_of(part.value));
      }
    }
  }
}

std::string toleration_text(const Value& t) {
  std::string out = t["key"].as_string();
  if (const std::string& value = t["value"].as_string(); !value.empty()) out += "=" + value;
  if (const std::string& effect = t["effect"].as_string(); !effect.empty()) out += ":" + effect;
  if (t["operator"].as_string() == "Exists" && t["value"].as_string().empty()) {
    out += out.empty() ? "op=Exists" : " op=Exists";
  }
  if (t.has("tolerationSeconds")) {
    out += fmt::format(" for {}s", t["tolerationSeconds"].as_int());
  }
  return out;
}

void status_of(Description& out, const Value& pod, WallTime now) {
  const Value& status = pod["status"];
  const Value& deleted = pod["metadata"]["deletionTimestamp"];
  if (deleted.is_null()) {
    out.field(0, "Status", status["phase"].as_string());
  } else {
    out.field(0, "Status", "Terminating (lasts " + api::age_of(deleted, now) + ")");
    out.field(0, "Termination Grace Period",
              std::to_string(pod["metadata"]["deletionGracePeriodSeconds"].as_int()) + "s");
  }
  for (const auto& [label, name] :
       {std::pair("Reason", "reason"), std::pair("Message", "message")}) {
    if (const std::string& text = status[name].as_string(); !text.empty()) {
      out.field(0, label, text);
    }
  }
}

void place_of(Description& out, const Value& pod) {
  const Value& spec = pod["spec"];
  if (spec.has("priority")) out.field(0, "Priority", text_of(spec["priority"]));
  for (const auto& [label, name] : {std::pair("Priority Class Name", "priorityClassName"),
                                    std::pair("Runtime Class Name", "runtimeClassName"),
                                    std::pair("Service Account", "serviceAccountName")}) {
    if (const std::string& text = spec[name].as_string(); !text.empty()) {
      out.field(0, label, text);
    }
  }
  const std::string& node = spec["nodeName"].as_string();
  out.field(0, "Node", node.empty() ? "<none>" : node + "/" + pod["status"]["hostIP"].as_string());
  if (pod["status"].has("startTime")) {
    out.field(0, "Start Time", long_time(pod["status"]["startTime"]));
  }
}

void addresses_of(Description& out, const Value& pod) {
  const Value& status = pod["status"];
  out.field(0, "IP", status["podIP"].as_string());
  out.line(0, status["podIPs"].empty() ? "IPs:\t<none>" : "IPs:");
  for (const Value& ip : status["podIPs"].items()) out.field(1, "IP", ip["ip"].as_string());
}

}  // namespace

void describe_containers(Description& out, const Value& pod, bool is_template) {
  struct List {
    const char* label;
    const char* containers;
    const char* statuses;
  };
  for (const List& list :
       {List{"Init Containers", "initContainers", "initContainerStatuses"},
        List{"Containers", "containers", "containerStatuses"},
        List{"Ephemeral Containers", "ephemeralContainers", "ephemeralContainerStatuses"}}) {
    const Value& containers = pod["spec"][list.containers];
    if (containers.empty()) continue;
    out.line(is_template ? 1 : 0, std::string(list.label) + ":");
    for (const Value& c : containers.items()) {
      const Value* status = nullptr;
      for (const Value& s : pod["status"][list.statuses].items()) {
        if (s["name"].as_string() == c["name"].as_string()) status = &s;
      }
      out.line(1, shifted(is_template, c["name"].as_string()) + ":");
      container(out, c, status, pod);
    }
  }
}

void describe_volumes(Description& out, const Value& spec, bool is_template) {
  const int level = is_template ? 1 : 0;
  const Value& volumes = spec["volumes"];
  out.line(level, volumes.empty() ? "Volumes:\t<none>" : "Volumes:");
  for (const Value& v : volumes.items()) {
    out.line(1, shifted(is_template, v["name"].as_string()) + ":");
    volume(out, v);
  }
}

void describe_tolerations(Description& out, int level, const Value& tolerations) {
  std::vector<std::pair<std::string, std::string>> sorted;
  for (const Value& t : tolerations.items()) {
    sorted.emplace_back(t["key"].as_string(), toleration_text(t));
  }
  std::stable_sort(sorted.begin(), sorted.end(),
                   [](const auto& a, const auto& b) { return a.first < b.first; });
  std::string title = "Tolerations:";
  for (const auto& [key, text] : sorted) {
    out.line(level, title + "\t" + text);
    title.clear();
  }
  if (!title.empty()) out.line(level, title + "\t<none>");
}

void describe_template(Description& out, const Value& pod_template) {
  out.line(0, "Pod Template:");
  const Value& metadata = pod_template["metadata"];
  out.labels(1, "Labels", metadata["labels"]);
  if (!metadata["annotations"].empty()) {
    out.annotations(1, "Annotations", metadata["annotations"]);
  }
  const Value& spec = pod_template["spec"];
  if (const std::string& account = spec["serviceAccountName"].as_string(); !account.empty()) {
    out.field(1, "Service Account", account);
  }
  describe_containers(out, pod_template, true);
  describe_volumes(out, spec, true);
  if (const std::string& priority = spec["priorityClassName"].as_string(); !priority.empty()) {
    out.field(1, "Priority Class Name", priority);
  }
  out.labels(1, "Node-Selectors", spec["nodeSelector"]);
  describe_tolerations(out, 1, spec["tolerations"]);
}

void describe_pod(Description& out, const Value& pod, WallTime now) {
  const Value& metadata = pod["metadata"];
  const Value& status = pod["status"];
  out.field(0, "Name", metadata["name"].as_string());
  out.field(0, "Namespace", metadata["namespace"].as_string());
  place_of(out, pod);
  out.labels(0, "Labels", metadata["labels"]);
  out.annotations(0, "Annotations", metadata["annotations"]);
  status_of(out, pod, now);
  if (const std::string& type =
          pod["spec"]["securityContext"]["seccompProfile"]["type"].as_string();
      !type.empty()) {
    out.field(0, "SeccompProfile", type);
  }
  addresses_of(out, pod);
  if (const Value* owner = api::controller_of(pod)) {
    out.field(0, "Controlled By",
              (*owner)["kind"].as_string() + "/" + (*owner)["name"].as_string());
  }
  if (const std::string& node = status["nominatedNodeName"].as_string(); !node.empty()) {
    out.field(0, "NominatedNodeName", node);
  }
  describe_containers(out, pod, false);
  if (!status["conditions"].empty()) {
    out.line(0, "Conditions:");
    out.line(1, "Type\tStatus");
    for (const Value& c : status["conditions"].items()) {
      out.line(1, fmt::format("{} \t{} ", c["type"].as_string(), c["status"].as_string()));
    }
  }
  describe_volumes(out, pod["spec"], false);
  if (const std::string& qos = status["qosClass"].as_string(); !qos.empty()) {
    out.field(0, "QoS Class", qos);
  }
  out.labels(0, "Node-Selectors", pod["spec"]["nodeSelector"]);
  describe_tolerations(out, 0, pod["spec"]["tolerations"]);
}

}  // namespace skiff::kubectl
