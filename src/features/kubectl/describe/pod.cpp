// kubectl describe for pods and pod templates.
#include <fmt/format.h>

#include <algorithm>

#include "describe/description.hpp"
#include "skiff/api/age.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;

const char* bool_text(bool value) { return value ? "true" : "false"; }

std::string or_default(const std::string& text, const char* fallback) {
  return text.empty() ? fallback : text;
}

// In a template, the names of containers and volumes are indented by one more space.
void name_heading(Description& out, const std::string& name, bool is_template) {
  out.line(1, (is_template ? " " : "") + name + ":");
}

void describe_ports(Description& out, corev1::Container container) {
  std::vector<std::string> container_ports;
  std::vector<std::string> host_ports;
  for (const auto port : container.ports()) {
    std::string suffix = "/" + or_default(port.protocol().str(), "TCP");
    if (!port.name().empty()) suffix += " (" + port.name() + ")";
    container_ports.push_back(fmt::format("{}{}", port.container_port(), suffix));
    host_ports.push_back(fmt::format("{}{}", port.host_port(), suffix));
  }
  const bool several = container.ports().size() > 1;
  out.field(2, several ? "Ports" : "Port", or_default(join(container_ports, ", "), "<none>"));
  out.field(2, several ? "Host Ports" : "Host Port", or_default(join(host_ports, ", "), "<none>"));
}

void describe_arguments(Description& out, const char* label, api::ListView<std::string> arguments) {
  if (arguments.empty()) return;
  out.line(2, std::string(label) + ":");
  for (const auto& argument : arguments) {
    for (const std::string_view line : split(argument, '\n')) out.line(3, line);
  }
}

void describe_state(Description& out, const char* label, corev1::ContainerState state) {
  if (state.has_running()) {
    out.field(2, label, "Running");
    out.field(3, "Started", long_time(state.running().started_at()));
    return;
  }
  if (!state.has_terminated()) {
    out.field(2, label, "Waiting");
    out.field_if_set(3, "Reason", state.waiting().reason());
    return;
  }
  const auto terminated = state.terminated();
  out.field(2, label, "Terminated");
  out.field_if_set(3, "Reason", terminated.reason());
  out.field_if_set(3, "Message", terminated.message());
  out.field(3, "Exit Code", fmt::to_string(terminated.exit_code()));
  if (terminated.signal() > 0) out.field(3, "Signal", fmt::to_string(terminated.signal()));
  out.field(3, "Started", long_time(terminated.started_at()));
  out.field(3, "Finished", long_time(terminated.finished_at()));
}

void describe_probe(Description& out, const char* label, corev1::Probe probe) {
  if (!probe.is_set()) return;
  std::string handler = "unknown";
  if (const auto http = probe.http_get(); http.is_set()) {
    handler = fmt::format("http-get {}://{}:{}{}", lower(or_default(http.scheme().str(), "HTTP")),
                          http.host(), text_of(http.port()), or_default(http.path(), "/"));
  } else if (const auto tcp = probe.tcp_socket(); tcp.is_set()) {
    handler = fmt::format("tcp-socket {}:{}", tcp.host(), text_of(tcp.port()));
  } else if (probe.has_grpc()) {
    handler = fmt::format("grpc <pod>:{} {}", probe.grpc().port(), probe.grpc().service());
  } else if (probe.has_exec()) {
    handler = "exec [" + join(api::to_vector(probe.exec().command()), " ") + "]";
  }
  out.field(
      2, label,
      fmt::format("{} delay={}s timeout={}s period={}s #success={} #failure={}", handler,
                  probe.initial_delay_seconds(), probe.timeout_seconds(), probe.period_seconds(),
                  probe.success_threshold(), probe.failure_threshold()));
}

// Resolves a downward API field path, such as "status.podIP" or "metadata.labels['app']".
std::string resolve_field_path(corev1::Pod pod, const std::string& path) {
  const Value* value = &pod.json();
  std::string_view subscript = path;
  for (std::string_view rest = next_token(subscript, '['); !rest.empty();)
    value = &(*value)[next_token(rest, '.')];
  if (!subscript.empty()) value = &(*value)[trim(subscript, "']")];
  return value->as_string();
}

void describe_env_var(Description& out, corev1::EnvVar variable, corev1::Pod pod) {
  const auto& name = variable.name();
  const auto source = variable.value_from();
  const auto describe_key = [&](auto selector, const char* origin) {
    out.field(3, name,
              fmt::format("<set to the key '{}' {} '{}'>\tOptional: {}", selector.key(), origin,
                          selector.name(), selector.optional()));
  };
  if (const auto field = source.field_ref(); field.is_set()) {
    out.field(3, name,
              fmt::format("{} ({}:{})", resolve_field_path(pod, field.field_path()),
                          or_default(field.api_version(), "v1"), field.field_path()));
  } else if (source.has_resource_field_ref()) {
    out.field(3, name, fmt::format("({})", source.resource_field_ref().resource()));
  } else if (source.has_secret_key_ref()) {
    describe_key(source.secret_key_ref(), "in secret");
  } else if (const auto file = source.file_key_ref(); file.is_set()) {
    out.field(3, name,
              fmt::format("<set to the key '{}' in file '{}' of volume '{}'>\tOptional: {}",
                          file.key(), file.path(), file.volume_name(), file.optional()));
  } else if (source.is_set()) {
    describe_key(source.config_map_key_ref(), "of config map");
  } else {
    std::string label = name + ":";
    for (const std::string_view line : split(variable.value(), '\n')) {
      out.line(3, label + "\t" + std::string(line));
      label.clear();
    }
  }
}

void describe_environment(Description& out, corev1::Container container, corev1::Pod pod) {
  if (!container.env_from().empty()) out.line(2, "Environment Variables from:");
  for (const auto source : container.env_from()) {
    const bool secret = source.has_secret_ref();
    out.line(3, fmt::format(
                    "{}\t{}{}\tOptional: {}",
                    secret ? source.secret_ref().name() : source.config_map_ref().name(),
                    secret ? "Secret" : "ConfigMap",
                    source.prefix().empty() ? "" : " with prefix '" + source.prefix() + "'",
                    secret ? source.secret_ref().optional() : source.config_map_ref().optional()));
  }
  out.line(2, container.env().empty() ? "Environment:\t<none>" : "Environment:");
  for (const auto variable : container.env()) describe_env_var(out, variable, pod);
}

void describe_mounts(Description& out, corev1::Container container) {
  std::vector<std::string> lines;
  for (const auto mount : container.volume_mounts()) {
    std::string flags = mount.read_only() ? "ro" : "rw";
    if (!mount.sub_path().empty()) flags += ",path=\"" + mount.sub_path() + "\"";
    lines.push_back(fmt::format("{} from {} ({})", mount.mount_path(), mount.name(), flags));
  }
  std::sort(lines.begin(), lines.end());
  out.line(2, lines.empty() ? "Mounts:\t<none>" : "Mounts:");
  for (const std::string& line : lines) out.line(3, line);
  if (!container.volume_devices().empty()) out.line(2, "Devices:");
  for (const auto device : container.volume_devices()) {
    out.line(3, device.device_path() + " from " + device.name());
  }
}

// `status` may be absent.
void describe_container(Description& out, corev1::Container container,
                        corev1::ContainerStatus status, corev1::Pod pod) {
  if (status.is_set()) out.field(2, "Container ID", status.container_id());
  out.field(2, "Image", container.image());
  if (status.is_set()) out.field(2, "Image ID", status.image_id());
  describe_ports(out, container);
  out.field_if_set(2, "SeccompProfile",
                   container.security_context().seccomp_profile().type().str());
  describe_arguments(out, "Command", container.command());
  describe_arguments(out, "Args", container.args());
  if (status.is_set()) {
    describe_state(out, "State", status.state());
    if (status.last_state().has_terminated())
      describe_state(out, "Last State", status.last_state());
    out.field(2, "Ready", status.ready() ? "True" : "False");
    out.field(2, "Restart Count", fmt::to_string(status.restart_count()));
  }
  out.quantities(2, "Limits", container.resources().limits());
  out.quantities(2, "Requests", container.resources().requests());
  describe_probe(out, "Liveness", container.liveness_probe());
  describe_probe(out, "Readiness", container.readiness_probe());
  describe_probe(out, "Startup", container.startup_probe());
  describe_environment(out, container, pod);
  describe_mounts(out, container);
}

void describe_containers(Description& out, corev1::Pod pod, bool is_template) {
  const auto describe_list = [&](const char* heading, api::ListView<corev1::Container> containers,
                                 api::ListView<corev1::ContainerStatus> statuses) {
    if (!containers.empty()) out.line(is_template ? 1 : 0, heading);
    for (const auto container : containers) {
      const auto status =
          statuses.find_if([&](auto one) { return one.name() == container.name(); });
      name_heading(out, container.name(), is_template);
      describe_container(out, container, status, pod);
    }
  };
  const auto spec = pod.spec();
  describe_list("Init Containers:", spec.init_containers(), pod.status().init_container_statuses());
  describe_list("Containers:", spec.containers(), pod.status().container_statuses());
  describe_list("Ephemeral Containers:", api::ephemeral_containers(spec),
                pod.status().ephemeral_container_statuses());
}

void describe_projection(Description& out, corev1::VolumeProjection source) {
  if (const auto secret = source.secret(); secret.is_set()) {
    out.field(2, "SecretName", secret.name());
    out.field(2, "Optional", secret.has_optional() ? bool_text(secret.optional()) : "null");
  } else if (source.has_downward_api()) {
    out.field(2, "DownwardAPI", "true");
  } else if (source.has_config_map()) {
    out.field(2, "ConfigMapName", source.config_map().name());
    out.field(2, "Optional", bool_text(source.config_map().optional()));
  } else if (const auto token = source.service_account_token(); token.is_set()) {
    out.field(2, "TokenExpirationSeconds",
              token.has_expiration_seconds() ? fmt::to_string(token.expiration_seconds()) : "null");
  }
}

void describe_volume(Description& out, corev1::Volume volume) {
  const auto type = [&](const char* text) { out.field(2, "Type", text); };
  if (const auto empty_dir = volume.empty_dir(); empty_dir.is_set()) {
    type("EmptyDir (a temporary directory that shares a pod's lifetime)");
    out.field(2, "Medium", empty_dir.medium());
    out.field(2, "SizeLimit",
              empty_dir.has_size_limit() ? text_of(empty_dir.size_limit()) : "<unset>");
  } else if (volume.has_host_path()) {
    type("HostPath (bare host directory volume)");
    out.field(2, "Path", volume.host_path().path());
    out.field(2, "HostPathType", volume.host_path().type().str());
  } else if (volume.has_config_map()) {
    type("ConfigMap (a volume populated by a ConfigMap)");
    out.field(2, "Name", volume.config_map().name());
    out.field(2, "Optional", bool_text(volume.config_map().optional()));
  } else if (volume.has_secret()) {
    type("Secret (a volume populated by a Secret)");
    out.field(2, "SecretName", volume.secret().secret_name());
    out.field(2, "Optional", bool_text(volume.secret().optional()));
  } else if (const auto claim = volume.persistent_volume_claim(); claim.is_set()) {
    type("PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)");
    out.field(2, "ClaimName", claim.claim_name());
    out.field(2, "ReadOnly", bool_text(claim.read_only()));
  } else if (volume.has_projected()) {
    type("Projected (a volume that contains injected data from multiple sources)");
    for (const auto source : volume.projected().sources()) describe_projection(out, source);
  } else {
    // Any other source is printed field by field.
    for (const api::Member& source : volume.json().members()) {
      if (source.name == "name") continue;
      out.field(2, "Type", source.name);
      for (const api::Member& field : source.value.members()) {
        out.field(2, field.name, text_of(field.value));
      }
    }
  }
}

void describe_volumes(Description& out, corev1::PodSpec spec, bool is_template) {
  out.line(is_template ? 1 : 0, spec.volumes().empty() ? "Volumes:\t<none>" : "Volumes:");
  for (const auto volume : spec.volumes()) {
    name_heading(out, volume.name(), is_template);
    describe_volume(out, volume);
  }
}

std::string toleration_text(corev1::Toleration toleration) {
  std::string out = toleration.key();
  if (!toleration.value().empty()) out += "=" + toleration.value();
  if (!toleration.effect().empty()) out += ":" + toleration.effect().str();
  if (toleration.operator_() == corev1::TolerationOperator::kExists && toleration.value().empty()) {
    out += out.empty() ? "op=Exists" : " op=Exists";
  }
  if (toleration.has_toleration_seconds()) {
    out += fmt::format(" for {}s", toleration.toleration_seconds());
  }
  return out;
}

void describe_tolerations(Description& out, int level, corev1::PodSpec spec) {
  std::multimap<std::string, std::string> by_key;
  for (const auto toleration : spec.tolerations()) {
    by_key.emplace(toleration.key(), toleration_text(toleration));
  }
  std::vector<std::string> all;
  for (const auto& [key, text] : by_key) all.push_back(text);
  out.values(level, "Tolerations", all);
}

void describe_phase(Description& out, corev1::Pod pod, WallTime now) {
  const auto metadata = pod.metadata();
  if (pod.deleting()) {
    out.field(0, "Status",
              "Terminating (lasts " + api::age_of(metadata.deletion_timestamp(), now) + ")");
    out.field(0, "Termination Grace Period",
              fmt::format("{}s", metadata.deletion_grace_period_seconds()));
  } else {
    out.field(0, "Status", pod.status().phase());
  }
  out.field_if_set(0, "Reason", pod.status().reason());
  out.field_if_set(0, "Message", pod.status().message());
}

}  // namespace

void describe_template(Description& out, corev1::PodTemplateSpec pod_template) {
  const auto spec = pod_template.spec();
  out.line(0, "Pod Template:");
  out.labels(1, "Labels", pod_template.labels());
  if (!pod_template.annotations().empty()) {
    out.annotations(1, "Annotations", pod_template.annotations());
  }
  out.field_if_set(1, "Service Account", spec.service_account_name());
  describe_containers(out, corev1::Pod(pod_template.json()), true);  // a pod without a status
  describe_volumes(out, spec, true);
  out.field_if_set(1, "Priority Class Name", spec.priority_class_name());
  out.labels(1, "Node-Selectors", spec.node_selector());
  describe_tolerations(out, 1, spec);
}

void describe_pod(Description& out, corev1::Pod pod, WallTime now) {
  const auto spec = pod.spec();
  const auto status = pod.status();
  describe_name(out, pod);
  if (spec.has_priority()) out.field(0, "Priority", fmt::to_string(spec.priority()));
  out.field_if_set(0, "Priority Class Name", spec.priority_class_name());
  out.field_if_set(0, "Runtime Class Name", spec.runtime_class_name());
  out.field_if_set(0, "Service Account", spec.service_account_name());
  out.field(0, "Node",
            spec.node_name().empty() ? "<none>" : spec.node_name() + "/" + status.host_ip());
  if (status.has_start_time()) out.field(0, "Start Time", long_time(status.start_time()));
  describe_labels_and_annotations(out, pod);
  describe_phase(out, pod, now);
  out.field_if_set(0, "SeccompProfile", spec.security_context().seccomp_profile().type().str());
  out.field(0, "IP", status.pod_ip());
  out.line(0, status.pod_ips().empty() ? "IPs:\t<none>" : "IPs:");
  for (const auto address : status.pod_ips()) out.field(1, "IP", address.ip());
  describe_controller(out, pod);
  out.field_if_set(0, "NominatedNodeName", status.nominated_node_name());
  describe_containers(out, pod, false);
  if (!status.conditions().empty()) {
    out.line(0, "Conditions:");
    out.line(1, "Type\tStatus");
    for (const auto condition : status.conditions()) {
      out.line(1, fmt::format("{} \t{} ", condition.type(), condition.status()));
    }
  }
  describe_volumes(out, spec, false);
  out.field_if_set(0, "QoS Class", status.qos_class());
  out.labels(0, "Node-Selectors", spec.node_selector());
  describe_tolerations(out, 0, spec);
}

}  // namespace skiff::kubectl
