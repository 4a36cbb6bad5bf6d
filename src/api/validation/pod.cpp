// Validates pods and pod templates.
#include <algorithm>
#include <set>

#include <set>
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/base/text.hpp"
#include "validation/devices.hpp"
#include "validation/pod_annotations.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxNameservers = 3;
constexpr std::size_t kMaxSearches = 32;
constexpr std::size_t kMaxSearchBytes = 2048;
constexpr std::size_t kMaxHostnameOverride = 64;

constexpr std::string_view kImmutableSpecMessage =
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only "
    "additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set "
    "to 1 if it was previously negative)";

void validate_dns(FieldErrors& errors, const Path& path, const Value& spec) {
  const Value& config = spec["dnsConfig"];
  const Path here = child(path, "dnsConfig");
  if (spec["dnsPolicy"].as_string() == "None") {
    if (!config.is_object())
      return errors.required(here, "must provide `dnsConfig` when `dnsPolicy` is None");
    if (config["nameservers"].empty())
      return errors.required(child(here, "nameservers"),
                             "must provide at least one DNS nameserver when `dnsPolicy` is None");
  }
  const Path servers = child(here, "nameservers");
  if (config["nameservers"].size() > kMaxNameservers)
    errors.invalid(servers, config["nameservers"], "must not have more than 3 nameservers");
  std::size_t index = 0;
  for (const Value& ip : config["nameservers"].items())
    check_text(errors, at(servers, index++), ip, ip_errors);
  if (config["searches"].size() > kMaxSearches)
    errors.invalid(child(here, "searches"), config["searches"],
                   "must not have more than 32 search paths");
  index = 0;
  std::size_t length = 0;  // with a space after each
  for (const Value& search : config["searches"].items()) {
    length += search.as_string().size() + 1;
    // They are written into resolv.conf. Underscores and a closing dot are allowed (KEP-4427).
    std::string name = search.as_string();
    std::ranges::replace(name, '_', 'a');
    if (name.ends_with('.')) name.pop_back();
    const Path place = at(child(here, "searches"), index++);
    if (search.as_string() != ".") add_error(errors, place, search, dns1123_subdomain_errors(name));
  }
  if (length > kMaxSearchBytes + 1) errors.too_long(child(here, "searches"), kMaxSearchBytes);
  index = 0;
  for (const Value& option : config["options"].items()) {
    if (option["name"].as_string().empty())
      errors.required(at(child(here, "options"), index), "must not be empty");
    ++index;
  }
}

void validate_host_aliases(FieldErrors& errors, const Path& path, const Value& aliases) {
  std::size_t index = 0;
  for (const Value& alias : aliases.items()) {
    Path here = at(path, index++);
    if (!alias["ip"].as_string().empty())
      check_text(errors, child(here, "ip"), alias["ip"], ip_errors);
    std::size_t n = 0;
    for (const Value& name : alias["hostnames"].items())
      check_text(errors, at(child(here, "hostnames"), n++), name, dns1123_subdomain_errors);
  }
}

void validate_gates(FieldErrors& errors, const Path& path, const Value& gates) {
  std::set<std::string_view> seen;
  std::size_t index = 0;
  for (const Value& gate : gates.items()) {
    Path here = at(path, index++);
    const std::string& name = gate["name"].as_string();
    add_error(errors, here, gate["name"], label_key_errors(name));
    if (!seen.insert(name).second) errors.duplicate(here, gate["name"]);
  }
}

// With the host's network a container's port is the host's.
void validate_host_network(FieldErrors& errors, const Path& path, const Value& spec,
                           const PodContext& context) {
  if (!spec["hostNetwork"].as_bool()) return;
  std::size_t i = 0;
  for (const Value& c : spec["containers"].items()) {
    Path ports = child(at(child(path, "containers"), i++), "ports");
    std::size_t j = 0;
    for (const Value& p : c["ports"].items()) {
      Path here = at(ports, j++);
      std::int64_t host = p["hostPort"].as_int();
      if ((context.is_pod || host != 0) && host != p["containerPort"].as_int())
        errors.invalid(child(here, "hostPort"), Value(host),
                       "must match `containerPort` when `hostNetwork` is true");
    }
  }
}

void validate_host_users(FieldErrors& errors, const Path& path, const Value& spec) {
  if (spec["hostUsers"].as_bool(true)) return;
  for (const char* field : {"hostNetwork", "hostPID", "hostIPC"})
    if (spec[field].as_bool()) errors.forbidden(child(path, field), "when `hostUsers` is false");
}

// Parts of lower case letters, digits, '-' and '_', joined by dots or slashes (sysctl.d(5)).
bool is_sysctl_name(std::string_view text) {
  constexpr std::size_t kMax = 253;
  const auto plain = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); };
  bool begins = true;  // a part; its first and last character are plain
  char last = '.';
  for (const char c : text) {
    const bool joint = c == '.' || c == '/';
    if (joint && (begins || !plain(last))) return false;
    if (!joint && !plain(c) && (begins || (c != '-' && c != '_'))) return false;
    begins = joint;
    last = c;
  }
  return text.size() <= kMax && plain(last);
}

// A pod may not change the kernel parameters of a namespace that it shares with the host.
void validate_shared_sysctl(FieldErrors& errors, const Path& path, std::string name,
                            corev1::PodSpec spec) {
  std::ranges::replace(name, '/', '.');
  if (spec.host_network() && name.starts_with("net."))
    errors.invalid(path, name, "may not be specified when 'hostNetwork' is true");
  const bool ipc = name.starts_with("kernel.shm") || name.starts_with("kernel.msg") ||
                   name == "kernel.sem" || name.starts_with("fs.mqueue.");
  if (spec.host_ipc() && ipc)
    errors.invalid(path, name, "may not be specified when 'hostIPC' is true");
}

void validate_pod_security(FieldErrors& errors, const Path& path, const Value& spec) {
  const Value& context = spec["securityContext"];
  const Path here = child(path, "securityContext");
  if (spec["shareProcessNamespace"].as_bool() && spec["hostPID"].as_bool())
    errors.invalid(child(path, "shareProcessNamespace"), spec["shareProcessNamespace"],
                   "ShareProcessNamespace and HostPID cannot both be enabled");
  if (context["seLinuxChangePolicy"].as_string() == "MountOption" &&
      !feature_enabled("SELinuxMount"))
    errors.not_supported(child(here, "seLinuxChangePolicy"), "MountOption", {"Recursive"});
  std::set<std::string_view> names;
  std::size_t index = 0;
  for (const Value& sysctl : context["sysctls"].items()) {
    Path name = child(at(child(here, "sysctls"), index++), "name");
    const std::string& text = sysctl["name"].as_string();
    if (!text.empty() && !names.insert(text).second) errors.duplicate(name, sysctl["name"]);
    validate_shared_sysctl(errors, name, text, corev1::PodSpec(spec));
    if (!text.empty() && !is_sysctl_name(text))
      errors.invalid(name, sysctl["name"],
                     "must have at most 253 characters and match regex "
                     "^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$");
  }
}

// --- updates ---

bool only_adds_tolerations(const Value& now, const Value& before) {
  if (now == before) return true;
  const auto identity = [](const Value& t) {
    return std::array<std::string_view, 4>{t["key"].as_string(), t["operator"].as_string(),
                                           t["value"].as_string(), t["effect"].as_string()};
  };
  std::set<std::array<std::string_view, 4>> kept;
  for (const Value& t : now.items()) kept.insert(identity(t));
  return std::ranges::all_of(before.items(),
                             [&](const Value& old) { return kept.contains(identity(old)); });
}

void check_deadline(FieldErrors& errors, const Value& now, const Value& before) {
  const Path path = "spec.activeDeadlineSeconds";
  const Value& a = now["activeDeadlineSeconds"];
  const Value& b = before["activeDeadlineSeconds"];
  if (b.is_null()) return;
  if (a.is_null())
    return errors.invalid(path, a, "must not update from a positive integer to nil value");
  if (a.as_int() > b.as_int())
    errors.invalid(path, a, "must be less than or equal to previous value");
}

void copy_field(Value& to, const Value& from, std::string_view name) {
  if (const Value* v = from.find(name))
    to.set(name, *v);
  else
    to.erase(name);
}

void copy_images(Value& to, const Value& from, const char* list) {
  Value* containers = to.find(list);
  if (!containers) return;
  std::size_t index = 0;
  for (Value& c : containers->mutable_items()) copy_field(c, from[list][index++], "image");
}

bool removes_gates_only(FieldErrors& errors, const Value& now, const Value& before) {
  std::set<std::string> old_gates;
  for (const Value& gate : before["schedulingGates"].items()) old_gates.insert(to_json(gate));
  bool ok = true;
  for (const Value& gate : now["schedulingGates"].items()) {
    if (old_gates.contains(to_json(gate))) continue;
    errors.forbidden("spec.schedulingGates",
                     "only deletion is allowed, but found new scheduling gate '" +
                         gate["name"].as_string() + "'");
    ok = false;
  }
  return ok;
}

// While gates hold a pod back, where it may run can still be narrowed.
void allow_gated_changes(Value& munged, const Value& now, const Value& before) {
  if (before["schedulingGates"].empty()) return;
  bool narrows = true;
  for (const Member& m : before["nodeSelector"].members())
    narrows = narrows && now["nodeSelector"][m.name] == m.value;
  if (narrows) copy_field(munged, before, "nodeSelector");
  const auto terms = [](const Value& spec) {
    return spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
               ["nodeSelectorTerms"]
                   .items();
  };
  const auto only_adds = [](const Value& old, const Value& term) {
    return std::ranges::all_of(old.members(), [&](const Member& m) {
      return std::ranges::mismatch(m.value.items(), term[m.name].items()).in1 ==
             m.value.items().end();
    });
  };
  const auto keeps = [&](const char* part) {
    return now["affinity"][part] == before["affinity"][part];
  };
  const bool stricter =
      terms(before).empty() || std::ranges::equal(terms(before), terms(now), only_adds);
  if (stricter && keeps("podAffinity") && keeps("podAntiAffinity"))
    copy_field(munged, before, "affinity");
}

std::string changed_fields(const Value& now, const Value& before) {
  std::string out;
  auto note = [&](std::string_view name) { out += "\n  spec." + std::string(name); };
  for (const Member& m : now.members())
    if (before[m.name] != m.value) note(m.name);
  for (const Member& m : before.members())
    if (!now.has(m.name)) note(m.name);
  return out;
}

void check_pod_update(const Subject& s) {
  const Value& now = s.doc["spec"];
  const Value& before = s.before()["spec"];
  for (const char* list : {"containers", "initContainers"})
    if (now[list].size() != before[list].size())
      return s.errors.forbidden(child("spec", list),
                                "pod updates may not add or remove containers");
  check_deadline(s.errors, now, before);
  bool gates_ok = removes_gates_only(s.errors, now, before);
  if (!only_adds_tolerations(now["tolerations"], before["tolerations"]))
    s.errors.forbidden("spec.tolerations",
                       "existing toleration can not be modified except its tolerationSeconds");
  // Reset the mutable fields; the result must equal the old spec.
  Value munged = now;
  for (const char* list : {"containers", "initContainers"}) copy_images(munged, before, list);
  copy_field(munged, before, "activeDeadlineSeconds");
  copy_field(munged, before, "tolerations");
  if (gates_ok) copy_field(munged, before, "schedulingGates");
  allow_gated_changes(munged, now, before);
  if (before["terminationGracePeriodSeconds"].as_int() < 0 &&
      now["terminationGracePeriodSeconds"].as_int() == 1)
    copy_field(munged, before, "terminationGracePeriodSeconds");
  if (munged != before)
    s.errors.forbidden("spec", std::string(kImmutableSpecMessage) + changed_fields(munged, before));
}

void check_ephemeral_update(const Subject& s) {
  const Path path = "spec.ephemeralContainers";
  for (const Value& old : s.before()["spec"]["ephemeralContainers"].items()) {
    const Value* kept = nullptr;
    for (const Value& c : s.doc["spec"]["ephemeralContainers"].items())
      if (c["name"] == old["name"]) kept = &c;
    const std::string& name = old["name"].as_string();
    if (!kept)
      s.errors.forbidden(path,
                         "existing ephemeral containers \"" + name + "\" may not be removed\n");
    else if (*kept != old)
      s.errors.forbidden(path,
                         "existing ephemeral containers \"" + name + "\" may not be changed\n");
  }
}

// A resize may neither add, remove, rename nor reorder containers.
bool same_containers(FieldErrors& errors, const Value& now, const Value& before, const char* list) {
  const Path path = child("spec", list);
  const std::string what = list;
  if (now[list].size() != before[list].size()) {
    errors.forbidden(path, what + " may not be added or removed on resize");
    return false;
  }
  bool same = true;
  for (std::size_t i = 0; i < now[list].size(); ++i) {
    if (now[list][i]["name"] == before[list][i]["name"]) continue;
    errors.forbidden(child(at(path, i), "name"),
                     what + " may not be renamed or reordered on resize");
    same = false;
  }
  return same;
}

// Reports removed resources, then resets cpu and memory to their old values.
void check_resized(FieldErrors& errors, const Path& path, Value& holder, const Value& before) {
  for (const char* kind : {"requests", "limits"}) {
    const Value& old = before["resources"][kind];
    for (const Member& m : old.members()) {
      if (holder["resources"][kind].has(m.name)) continue;
      errors.forbidden(child(child(path, "resources"), kind),
                       std::string("resource ") + kind + " cannot be removed");
      break;
    }
    if (!holder["resources"][kind].is_object()) continue;
    Value& list = holder.member("resources").member(kind);
    for (const char* name : {"cpu", "memory"}) copy_field(list, old, name);
    if (list.empty() && !old.is_object()) holder.member("resources").erase(kind);
  }
  if (holder["resources"].empty()) copy_field(holder, before, "resources");
}

void check_resize(const Subject& s) {
  Value munged = s.doc["spec"];
  const Value& before = s.before()["spec"];
  const bool same = same_containers(s.errors, munged, before, "containers");
  if (!same_containers(s.errors, munged, before, "initContainers") || !same) return;
  for (const char* list : {"containers", "initContainers"}) {
    Value* containers = munged.find(list);
    if (!containers) continue;
    std::size_t index = 0;
    for (Value& c : containers->mutable_items()) {
      check_resized(s.errors, at(child("spec", list), index), c, before[list][index]);
      ++index;
    }
  }
  check_resized(s.errors, "spec", munged, before);
  if (munged != before)
    s.errors.forbidden(
        "spec", "only cpu and memory resources are mutable" + changed_fields(munged, before));
}

// What a template may still leave to admission or to the pod's name.
void check_pod_only(FieldErrors& errors, corev1::Pod pod) {
  const corev1::PodSpec spec = pod.spec();
  for_each_container("spec", spec, [&](const Path& path, corev1::Container container) {
    if (trim(container.image()).size() != container.image().size())
      errors.invalid(child(path, "image"), container.image(),
                     "must not have leading or trailing whitespace");
  });
  std::set<std::string> generated_claims;
  for (const corev1::Volume volume : spec.volumes())
    if (volume.has_ephemeral())
      generated_claims.insert(pod.metadata().name() + "-" + volume.name());
  for (std::size_t i = 0; i < spec.volumes().size(); ++i) {
    const corev1::Volume volume = spec.volumes()[i];
    const auto path = [&](std::string_view field) { return child(at("spec.volumes", i), field); };
    if (volume.has_image() && volume.image().reference().empty())
      errors.required(path("image.reference"));
    if (volume.has_ephemeral() && !pod.metadata().name().empty())
      check_text(errors, path("name"), pod.metadata().name() + "-" + volume.name(),
                 dns1123_subdomain_errors);
    const std::string& claim = volume.persistent_volume_claim().claim_name();
    if (generated_claims.contains(claim))
      errors.invalid(path("persistentVolumeClaim.claimName"), claim,
                     "must not be the claim of an ephemeral volume");
    for (const corev1::VolumeProjection source : volume.projected().sources())
      if (source.has_service_account_token() && spec.service_account_name().empty())
        errors.forbidden(path("projected"), "a token requires spec.serviceAccountName");
  }
}

void check_pod(const Subject& s) {
  const corev1::Pod pod(s.doc);
  validate_pod_spec(s.errors, "spec", s.doc["spec"], {true, s.old == nullptr});
  validate_pod_annotations(s.errors, "metadata.annotations", corev1::PodTemplateSpec(s.doc));
  check_pod_only(s.errors, pod);
  if (!s.old) {
    validate_profiles_match(s.errors, "spec", corev1::PodTemplateSpec(s.doc));
    if (!s.doc["spec"]["ephemeralContainers"].empty())
      s.errors.forbidden("spec.ephemeralContainers", "cannot be set on create");
    if (!s.doc["spec"]["schedulingGates"].empty() && !s.doc["spec"]["nodeName"].as_string().empty())
      s.errors.forbidden("spec.nodeName",
                         "cannot be set until all schedulingGates have been cleared");
    return;
  }
  validate_pod_annotation_update(s.errors, pod, corev1::Pod(*s.old));
  if (!s.subresource.empty() && pod.metadata().annotations().contains(pod_annotations::kMirror))
    return s.errors.forbidden("spec", "a static pod can only be changed on its node");
  if (s.subresource == "ephemeralcontainers") return check_ephemeral_update(s);
  if (s.subresource == "resize") return check_resize(s);
  check_pod_update(s);
}

void check_pod_template(const Subject& s) {
  validate_pod_template(s.errors, "template", s.doc["template"]);
}

void check_binding(const Subject& s) {
  const Value& target = s.doc["target"];
  if (const std::string& kind = target["kind"].as_string(); !kind.empty() && kind != "Node")
    s.errors.not_supported("target.kind", target["kind"], {"Node", "<empty>"});
  if (target["name"].as_string().empty()) s.errors.required("target.name");
}

constexpr KindRule kPodRules[] = {
    {"io.k8s.api.core.v1.Pod", check_pod},
    {"io.k8s.api.core.v1.PodTemplate", check_pod_template},
    {"io.k8s.api.core.v1.Binding", check_binding},
};

// The scheduler and quotas use the pod-level resources, so the containers must fit within them.
void validate_pod_resources(FieldErrors& errors, const Path& path, const Value& spec) {
  const Value& own = spec["resources"];
  validate_resources(errors, path, own);
  if (own.has("claims")) errors.forbidden(child(path, "claims"), "may only be set for containers");
  for (const char* list : {"limits", "requests"}) {
    for (const Member& m : own[list].members())
      if (m.name != "cpu" && m.name != "memory" && !m.name.starts_with("hugepages-"))
        errors.not_supported(key(child(path, list), m.name), m.name,
                             {"cpu", "hugepages-", "memory"});
  }
  ResourceList together = container_requests(spec);
  for (const auto& [name, requested] : amounts_of(own["requests"])) {
    if (requested < together[name]) {
      errors.invalid(child(path, "requests[" + name + "]"), own["requests"][name],
                     "must be greater than or equal to aggregate container requests of " +
                         together[name].to_string());
    }
  }
  const ResourceList limits = amounts_of(own["limits"]);
  std::size_t index = 0;
  for (const Value& c : spec["containers"].items()) {
    for (const auto& [name, limit] : amounts_of(c["resources"]["limits"])) {
      const auto maximum = limits.find(name);
      if (maximum == limits.end() || !(maximum->second < limit)) continue;
      errors.invalid(child(path, "containers[" + std::to_string(index) + "][" + name + "].limits"),
                     limit.to_string(),
                     "must be less than or equal to pod limits of " + maximum->second.to_string());
    }
    ++index;
  }
}

}  // namespace

void validate_pod_spec(FieldErrors& errors, const Path& path, const Value& spec,
                       const PodContext& context) {
  if (spec.has("hostnameOverride") &&
      (spec["setHostnameAsFQDN"].as_bool() || spec["hostNetwork"].as_bool()))
    errors.forbidden(child(path, "hostnameOverride"),
                     "may not be specified together with setHostnameAsFQDN or hostNetwork");
  if (spec["hostnameOverride"].as_string().size() > kMaxHostnameOverride)
    errors.too_long(child(path, "hostnameOverride"), kMaxHostnameOverride);
  if (!spec["overhead"].empty())
    validate_resources(errors, child(path, "overhead"),
                       Value::object({{"limits", spec["overhead"]}}));
  validate_pod_os(errors, path, corev1::PodSpec(spec));
  validate_volumes(errors, child(path, "volumes"), spec["volumes"]);
  validate_containers(errors, path, spec, context);
  validate_labels(errors, child(path, "nodeSelector"), spec["nodeSelector"]);
  devices::validate_pod_claims(errors, path, spec);
  validate_host_network(errors, path, spec, context);
  validate_host_users(errors, path, spec);
  validate_pod_security(errors, path, spec);
  validate_affinity(errors, child(path, "affinity"), spec["affinity"]);
  validate_dns(errors, path, spec);
  validate_gates(errors, child(path, "schedulingGates"), spec["schedulingGates"]);
  validate_topology_spread(errors, child(path, "topologySpreadConstraints"),
                           spec["topologySpreadConstraints"]);
  validate_tolerations(errors, child(path, "tolerations"), spec["tolerations"]);
  validate_host_aliases(errors, child(path, "hostAliases"), spec["hostAliases"]);
  if (spec["resources"].is_object()) validate_pod_resources(errors, child(path, "resources"), spec);
}

void validate_pod_template(FieldErrors& errors, const Path& path, const Value& pod_template) {
  const Value& meta = pod_template["metadata"];
  validate_labels(errors, child(path, "labels"), meta["labels"]);
  validate_annotations(errors, child(path, "annotations"), meta["annotations"]);
  const corev1::PodTemplateSpec view(pod_template);
  validate_pod_annotations(errors, child(path, "annotations"), view);
  validate_profiles_match(errors, child(path, "spec"), view);
  const Value& spec = pod_template["spec"];
  validate_pod_spec(errors, child(path, "spec"), spec, {false, true});
  if (!spec["ephemeralContainers"].empty())
    errors.forbidden(child(path, "spec.ephemeralContainers"),
                     "ephemeral containers not allowed in pod template");
}

std::span<const KindRule> pod_rules() { return kPodRules; }

}  // namespace skiff::api
