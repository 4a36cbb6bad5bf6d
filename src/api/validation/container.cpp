// Validates regular, init, sidecar and ephemeral containers.
#include <algorithm>
#include <set>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/base/time_limit.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

struct ContainerContext {
  const Value& spec;
  bool ephemeral = false;
};

void validate_ports(FieldErrors& errors, const Path& path, const Value& ports) {
  std::set<std::string_view> names;
  std::size_t index = 0;
  for (const Value& p : ports.items()) {
    Path here = at(path, index++);
    if (const std::string& name = p["name"].as_string(); !name.empty()) {
      add_error(errors, child(here, "name"), p["name"], port_name_errors(name));
      if (!names.insert(name).second) errors.duplicate(child(here, "name"), p["name"]);
    }
    if (p["containerPort"].as_int() == 0)
      errors.required(child(here, "containerPort"));
    else
      add_error(errors, child(here, "containerPort"), p["containerPort"],
                port_number_errors(p["containerPort"].as_int()));
    if (p["hostPort"].as_int() != 0)
      add_error(errors, child(here, "hostPort"), p["hostPort"],
                port_number_errors(p["hostPort"].as_int()));
  }
}

const Value* named(const Value& list, const std::string& name) {
  TimeLimit::check();  // validation goes on after it has found the list too long
  for (const Value& v : list.items())
    if (v["name"].as_string() == name) return &v;
  return nullptr;
}

void validate_mount(FieldErrors& errors, const Path& here, const Value& m, const Value& container,
                    const ContainerContext& context) {
  const std::string& name = m["name"].as_string();
  if (!name.empty() && !named(context.spec["volumes"], name))
    errors.not_found(child(here, "name"), m["name"]);
  const Value& sub = m["subPath"];
  const Value& expression = m["subPathExpr"];
  if (context.ephemeral) {
    for (const char* field : {"subPath", "subPathExpr"})
      if (!m[field].as_string().empty())
        errors.forbidden(child(here, field), "cannot be set for an Ephemeral Container");
  }
  check_relative_path(errors, child(here, "subPath"), sub);
  if (!expression.as_string().empty()) {
    if (!sub.as_string().empty())
      errors.invalid(child(here, "subPathExpr"), expression,
                     "subPathExpr and subPath are mutually exclusive");
    check_relative_path(errors, child(here, "subPathExpr"), expression);
  }
  if (m["recursiveReadOnly"].as_string_or("Disabled") != "Disabled" && !m["readOnly"].as_bool())
    errors.forbidden(child(here, "recursiveReadOnly"),
                     "may only be specified when readOnly is true");
  if (m["recursiveReadOnly"].as_string_or("Disabled") != "Disabled" &&
      m["mountPropagation"].as_string_or("None") != "None")
    errors.forbidden(child(here, "recursiveReadOnly"),
                     "may only be specified when mountPropagation is None or not specified");
  if (m["mountPropagation"].as_string() == "Bidirectional" &&
      !container["securityContext"]["privileged"].as_bool())
    errors.forbidden(child(here, "mountPropagation"),
                     "Bidirectional mount propagation is available only to privileged containers");
}

void validate_mounts(FieldErrors& errors, const Path& path, const Value& container,
                     const ContainerContext& context) {
  std::set<std::string_view> device_names, device_paths;
  for (const Value& d : container["volumeDevices"].items()) {
    device_names.insert(d["name"].as_string());
    device_paths.insert(d["devicePath"].as_string());
  }
  std::set<std::string_view> paths;
  std::size_t index = 0;
  for (const Value& m : container["volumeMounts"].items()) {
    Path here = at(child(path, "volumeMounts"), index++);
    const std::string& mount = m["mountPath"].as_string();
    if (!mount.empty() && !paths.insert(mount).second)
      errors.invalid(child(here, "mountPath"), m["mountPath"], "must be unique");
    if (const std::string& name = m["name"].as_string();
        !name.empty() && device_names.contains(name))
      errors.invalid(child(here, "name"), m["name"], "must not already exist in volumeDevices");
    if (device_paths.contains(mount))
      errors.invalid(child(here, "mountPath"), m["mountPath"],
                     "must not already exist as a path in volumeDevices");
    validate_mount(errors, here, m, container, context);
  }
  if (container["volumeDevices"].empty()) return;
  for (const char* by : {"name", "devicePath"})
    check_unique(errors, child(path, "volumeDevices"), container["volumeDevices"], by);
  if (!context.spec["hostUsers"].as_bool(true))
    errors.forbidden(child(path, "volumeDevices"), "when `hostUsers` is false");
  index = 0;
  for (const Value& d : container["volumeDevices"].items()) {
    Path here = at(child(path, "volumeDevices"), index++);
    check_no_parent(errors, child(here, "devicePath"), d["devicePath"]);
    const std::string& name = d["name"].as_string();
    const Value* volume = named(context.spec["volumes"], name);
    if (name.empty()) continue;
    if (!volume)
      errors.not_found(child(here, "name"), d["name"]);
    else if (!volume->has("persistentVolumeClaim") && !volume->has("ephemeral"))
      errors.invalid(child(here, "name"), d["name"],
                     "can only use volume source type of PersistentVolumeClaim or Ephemeral for "
                     "block mode");
  }
}

void validate_port_value(FieldErrors& errors, const Path& path, const Value& port) {
  add_error(
      errors, path, port,
      port.is_string() ? port_name_errors(port.as_string()) : port_number_errors(port.as_int()));
}

// Exactly one of exec, httpGet, tcpSocket, grpc, sleep.
void validate_handler(FieldErrors& errors, const Path& path, const Value& handler) {
  std::size_t count = 0;
  for (const char* name : {"exec", "httpGet", "tcpSocket", "grpc", "sleep"}) {
    const Value& action = handler[name];
    if (!action.is_object()) continue;
    const Path here = child(path, name);
    if (++count > 1) {
      errors.forbidden(here, "may not specify more than 1 handler type");
      continue;
    }
    std::string_view kind = name;
    if (kind == "exec" && action["command"].empty()) errors.required(child(here, "command"));
    if (kind == "httpGet" || kind == "tcpSocket")
      validate_port_value(errors, child(here, "port"), action["port"]);
    if (kind == "grpc")
      add_error(errors, child(here, "port"), action["port"],
                port_number_errors(action["port"].as_int()));
    std::size_t index = 0;
    for (const Value& header : action["httpHeaders"].items()) {
      Path header_path = child(at(child(here, "httpHeaders"), index++), "name");
      if (!header["name"].as_string().empty())
        check_text(errors, header_path, header["name"], http_header_errors);
    }
  }
  if (count == 0) errors.required(path, "must specify a handler type");
}

void validate_probe(FieldErrors& errors, const Path& path, const Value& container,
                    std::string_view name) {
  const Value& probe = container[name];
  if (!probe.is_object()) return;
  const Path here = child(path, name);
  validate_handler(errors, here, probe);
  const Value& grace = probe["terminationGracePeriodSeconds"];
  const Path grace_path = child(here, "terminationGracePeriodSeconds");
  if (name == "readinessProbe") {
    if (!grace.is_null()) errors.invalid(grace_path, grace, "must not be set for readinessProbes");
    return;
  }
  if (!grace.is_null() && grace.as_int() <= 0)
    errors.invalid(grace_path, grace, "must be greater than 0");
  if (probe["successThreshold"].as_int(1) != 1)
    errors.invalid(child(here, "successThreshold"), probe["successThreshold"], "must be 1");
}

void validate_probes_and_hooks(FieldErrors& errors, const Path& path, const Value& c) {
  for (const char* name : {"postStart", "preStop"})
    if (c["lifecycle"][name].is_object())
      validate_handler(errors, child(child(path, "lifecycle"), name), c["lifecycle"][name]);
  for (const char* name : {"livenessProbe", "readinessProbe", "startupProbe"})
    validate_probe(errors, path, c, name);
}

void validate_security(FieldErrors& errors, const Path& path, const Value& context) {
  if (!context.is_object()) return;
  const Value& escalation = context["allowPrivilegeEscalation"];
  if (escalation.is_null() || escalation.as_bool()) return;
  if (context["privileged"].as_bool())
    errors.invalid(path, context,
                   "cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
  for (const Value& capability : context["capabilities"]["add"].items())
    if (capability.as_string() == "CAP_SYS_ADMIN")
      errors.invalid(path, context,
                     "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` "
                     "CAP_SYS_ADMIN");
}

// Validates container fields that depend on pod-level fields.
void validate_against_pod(FieldErrors& errors, const Path& path, const Value& c,
                          const Value& spec) {
  if (c["securityContext"]["procMount"].as_string() == "Unmasked" &&
      spec["hostUsers"].as_bool(true))
    errors.invalid(child(path, "securityContext.procMount"), "Unmasked",
                   "`hostUsers` must be false to use `Unmasked`");
  const std::int64_t grace = spec["terminationGracePeriodSeconds"].as_int();
  for (const Member& hook : c["lifecycle"].members()) {
    const std::int64_t seconds = hook.value["sleep"]["seconds"].as_int();
    if (hook.value.has("sleep") && (seconds < 0 || seconds > grace))
      errors.invalid(child(child(path, "lifecycle"), hook.name) + ".sleep", seconds,
                     "must be non-negative and less than terminationGracePeriodSeconds (" +
                         std::to_string(grace) + ")");
  }
  for (std::size_t i = 0; i < c["env"].size(); ++i) {
    const Value& name = c["env"][i]["valueFrom"]["fileKeyRef"]["volumeName"];
    if (name.is_null()) continue;
    const Path here = at(child(path, "env"), i) + ".valueFrom.fileKeyRef.volumeName";
    const Value* volume = named(spec["volumes"], name.as_string());
    if (!volume) errors.not_found(here, name);
    if (volume && !volume->has("emptyDir"))
      errors.invalid(here, name, "referenced volume must be of type emptyDir");
  }
}

void validate_resize_policy(FieldErrors& errors, const Path& path, corev1::Container container,
                            corev1::PodSpec pod) {
  if (container.resize_policy().empty()) return;
  const Path here = child(path, "resizePolicy");
  check_unique(errors, here, container.resize_policy().json(), "resourceName");
  for (const corev1::ContainerResizePolicy policy : container.resize_policy()) {
    check_one_of(errors, here, policy.resource_name(), {"cpu", "memory"});
    if (pod.restart_policy() == corev1::RestartPolicy::kNever &&
        policy.restart_policy() != corev1::ResourceResizeRestartPolicy::kNotRequired)
      errors.invalid(here, policy.restart_policy().str(),
                     "must be 'NotRequired' when pod `restartPolicy` is 'Never'");
  }
}

void validate_restart_rules(FieldErrors& errors, const Path& path, corev1::Container container) {
  constexpr std::size_t kMaxRules = 20, kMaxExitCodes = 255;
  const auto rules = container.restart_policy_rules();
  if (rules.empty()) return;
  if (!container.has_restart_policy())
    errors.required(child(path, "restartPolicy"),
                    "must specify restartPolicy when restart rules are used");
  const Path here = child(path, "restartPolicyRules");
  check_max_items(errors, here, rules.json(), kMaxRules);
  for (std::size_t i = 0; i < rules.size(); ++i)
    check_max_items(errors, child(at(here, i), "exitCodes.values"),
                    rules[i].exit_codes().values().json(), kMaxExitCodes);
}

void validate_common(FieldErrors& errors, const Path& path, const Value& c,
                     const ContainerContext& context) {
  if (c["image"].as_string().empty()) errors.required(child(path, "image"));
  validate_ports(errors, child(path, "ports"), c["ports"]);
  validate_env(errors, path, c);
  validate_against_pod(errors, path, c, context.spec);
  validate_mounts(errors, path, c, context);
  validate_resources(errors, child(path, "resources"), c["resources"]);
  validate_security(errors, child(path, "securityContext"), c["securityContext"]);
  validate_resize_policy(errors, path, corev1::Container(c), corev1::PodSpec(context.spec));
  validate_restart_rules(errors, path, corev1::Container(c));
}

// Init containers are checked one by one, because they do not run at the same time.
void validate_host_ports(FieldErrors& errors, const Path& path, const Value& containers,
                         bool together) {
  std::set<std::string> taken;
  std::size_t i = 0;
  for (const Value& c : containers.items()) {
    if (!together) taken.clear();
    Path ports = child(at(path, i++), "ports");
    std::size_t j = 0;
    for (const Value& p : c["ports"].items()) {
      Path here = at(ports, j++);
      if (p["hostPort"].as_int() == 0) continue;
      std::string use = p["protocol"].as_string() + "/" + p["hostIP"].as_string() + "/" +
                        std::to_string(p["hostPort"].as_int());
      if (!taken.insert(use).second) errors.duplicate(child(here, "hostPort"), use);
    }
  }
}

void validate_init_containers(FieldErrors& errors, const Path& path, const Value& spec,
                              std::set<std::string_view>& names) {
  std::size_t index = 0;
  for (const Value& c : spec["initContainers"].items()) {
    Path here = at(path, index++);
    validate_common(errors, here, c, {spec});
    const std::string& name = c["name"].as_string();
    if (!name.empty() && !names.insert(name).second)
      errors.duplicate(child(here, "name"), c["name"]);
    if (is_sidecar(c)) {
      validate_probes_and_hooks(errors, here, c);
      continue;
    }
    for (const corev1::ContainerResizePolicy policy : corev1::Container(c).resize_policy())
      if (policy.restart_policy() == corev1::ResourceResizeRestartPolicy::kRestartContainer)
        errors.invalid(child(here, "resizePolicy"), policy.restart_policy().str(),
                       "may not be set for init containers without restartPolicy=Always");
    for (const char* field : {"lifecycle", "livenessProbe", "readinessProbe", "startupProbe"})
      if (c[field].is_object())
        errors.forbidden(child(here, field),
                         "may not be set for init containers without restartPolicy=Always");
  }
}

void validate_ephemeral_containers(FieldErrors& errors, const Path& path, const Value& spec,
                                   std::set<std::string_view>& names) {
  std::size_t index = 0;
  for (const Value& c : spec["ephemeralContainers"].items()) {
    Path here = at(path, index++);
    validate_common(errors, here, c, {spec, true});
    const std::string& name = c["name"].as_string();
    if (!name.empty() && !names.insert(name).second)
      errors.duplicate(child(here, "name"), c["name"]);
    const std::string& target = c["targetContainerName"].as_string();
    if (!target.empty() && !named(spec["containers"], target) &&
        !named(spec["initContainers"], target))
      errors.not_found(child(here, "targetContainerName"), c["targetContainerName"]);
    for (const char* field :
         {"ports", "livenessProbe", "readinessProbe", "startupProbe", "lifecycle", "resources",
          "resizePolicy", "restartPolicy", "restartPolicyRules"})
      if (c[field].is_string() || !c[field].empty())
        errors.forbidden(child(here, field), "cannot be set for an Ephemeral Container");
  }
}

}  // namespace

void validate_containers(FieldErrors& errors, const Path& path, const Value& spec,
                         const PodContext&) {
  const Path containers = child(path, "containers");
  if (spec["containers"].empty()) errors.required(containers);
  std::set<std::string_view> names;
  std::size_t index = 0;
  for (const Value& c : spec["containers"].items()) {
    Path here = at(containers, index++);
    validate_common(errors, here, c, {spec});
    const std::string& name = c["name"].as_string();
    if (!name.empty() && !names.insert(name).second)
      errors.duplicate(child(here, "name"), c["name"]);
    validate_probes_and_hooks(errors, here, c);
  }
  validate_host_ports(errors, containers, spec["containers"], true);
  validate_host_ports(errors, child(path, "initContainers"), spec["initContainers"], false);
  validate_init_containers(errors, child(path, "initContainers"), spec, names);
  validate_ephemeral_containers(errors, child(path, "ephemeralContainers"), spec, names);
}

}  // namespace skiff::api
