// API warnings (KEP-1693) for pods and pod templates.
#include <fmt/format.h>

#include <map>
#include <set>

#include "validation/pod_annotations.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

using Deprecation = std::pair<std::string_view, std::string_view>;  // a name and its notice

constexpr Deprecation kDeprecatedNodeLabels[] = {
    {"beta.kubernetes.io/arch", R"(deprecated since v1.14; use "kubernetes.io/arch" instead)"},
    {"beta.kubernetes.io/os", R"(deprecated since v1.14; use "kubernetes.io/os" instead)"},
    {"beta.kubernetes.io/instance-type",
     R"(deprecated since v1.17; use "node.kubernetes.io/instance-type" instead)"},
    {"failure-domain.beta.kubernetes.io/region",
     R"(deprecated since v1.17; use "topology.kubernetes.io/region" instead)"},
    {"failure-domain.beta.kubernetes.io/zone",
     R"(deprecated since v1.17; use "topology.kubernetes.io/zone" instead)"},
    {"node-role.kubernetes.io/master", R"(use "node-role.kubernetes.io/control-plane" instead)"},
};

constexpr Deprecation kRemovedAnnotations[] = {
    {"scheduler.alpha.kubernetes.io/critical-pod", "priorityClassName"},
    {"security.alpha.kubernetes.io/sysctls", "sysctls"},
    {"security.alpha.kubernetes.io/unsafe-sysctls", "sysctls"},
};

// The release from which a volume source has no driver.
constexpr Deprecation kRemovedVolumes[] = {
    {"photonPersistentDisk", "v1.16"},
    {"scaleIO", "v1.22"},
    {"flocker", "v1.25"},
    {"storageos", "v1.25"},
    {"quobyte", "v1.25"},
    {"glusterfs", "v1.26"},
    {"cephfs", "v1.31"},
    {"rbd", "v1.31"},
    {"gitRepo", "v1.33"},
};

// `text` gets `path`, the index and the name.
void warn_duplicates(FieldErrors& errors, const Path& path, const Value& list, const char* by,
                     std::string_view text) {
  if (list.size() < 2) return;
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < list.size(); ++i) {
    const std::string& name = list[i][by].as_string();
    if (seen.insert(name).second) continue;
    // Unlike std::string::find, memmem takes linear time.
    const std::string& value = list[i]["value"].as_string();
    const std::string reference = "$(" + name + ")";
    if (::memmem(value.data(), value.size(), reference.data(), reference.size()) == nullptr)
      errors.warn(fmt::format(fmt::runtime(text), path, i, name));
  }
}

void warn_about_node_term(FieldErrors& errors, const Path& path, corev1::NodeSelectorTerm term) {
  for (std::size_t i = 0; i < term.match_expressions().size(); ++i)
    warn_about_node_label(errors, child(at(child(path, "matchExpressions"), i), "key"),
                          term.match_expressions()[i].key());
}

void warn_about_null_selector(FieldErrors& errors, const Path& path, const Value& holder) {
  if (!holder.has("labelSelector"))
    errors.warn(path + ".labelSelector: a null labelSelector results in matching no pod");
}

void warn_about_placement(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  for (const Member& m : spec.node_selector().members())
    warn_about_node_label(errors, key(child(path, "nodeSelector"), m.name), m.name);
  const auto constraints = spec.topology_spread_constraints();
  for (std::size_t i = 0; i < constraints.size(); ++i) {
    const Path here = at(child(path, "topologySpreadConstraints"), i);
    warn_about_node_label(errors, child(here, "topologyKey"), constraints[i].topology_key());
    warn_about_null_selector(errors, here, constraints[i].json());
  }
  constexpr std::string_view kRequired = "requiredDuringSchedulingIgnoredDuringExecution";
  constexpr std::string_view kPreferred = "preferredDuringSchedulingIgnoredDuringExecution";
  for (const Member& m : spec.affinity().json().members()) {
    const Path here = child(child(path, "affinity"), m.name);
    const bool of_nodes = m.name == "nodeAffinity";
    const Value &required = m.value[kRequired], &preferred = m.value[kPreferred];
    if (of_nodes)
      warn_about_node_terms(errors, child(here, kRequired), corev1::NodeSelector(required));
    for (std::size_t i = 0; i < required.items().size(); ++i)
      warn_about_null_selector(errors, at(child(here, kRequired), i), required[i]);
    for (std::size_t i = 0; i < preferred.size(); ++i) {
      const Path term = at(child(here, kPreferred), i);
      if (of_nodes)
        warn_about_node_term(errors, child(term, "preference"),
                             corev1::PreferredSchedulingTerm(preferred[i]).preference());
      else
        warn_about_null_selector(errors, child(term, "podAffinityTerm"),
                                 preferred[i]["podAffinityTerm"]);
    }
  }
}

void warn_about_annotations(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod) {
  using namespace pod_annotations;
  const auto annotations = pod.metadata().annotations();
  if (annotations.empty()) return;
  const auto warn = [&](std::string_view name, std::string_view state, std::string_view field) {
    if (!annotations.contains(name)) return;
    errors.warn(fmt::format(R"({}: {}; use the "{}" field instead)",
                            key(child(path, "metadata.annotations"), name), state, field));
  };
  for (const auto& [name, field] : kRemovedAnnotations) warn(name, "has no effect", field);
  if (!pod.spec().security_context().has_seccomp_profile())
    warn(kSeccomp, "has no effect", "seccompProfile");
  for (const auto list : container_lists(pod.spec())) {
    for (const corev1::Container container : list) {
      const corev1::SecurityContext context = container.security_context();
      if (!context.has_seccomp_profile())
        warn(std::string(kContainerSeccomp) + container.name(), "has no effect", "seccompProfile");
      // In a Pod, the registry turns this annotation into the field, and warns.
      if (!path.empty() && !context.has_app_armor_profile() &&
          !pod.spec().security_context().has_app_armor_profile())
        warn(std::string(kContainerAppArmor) + container.name(), "deprecated since v1.30",
             "appArmorProfile");
    }
  }
}

// One file may not be another, or be in it.
void warn_about_overlaps(FieldErrors& errors, corev1::Volume volume) {
  std::multiset<std::string> files;
  const auto add = [&](const Value& source) {
    for (const Value& item : source["items"].items()) files.insert(item["path"].as_string() + "/");
  };
  for (const char* source : {"configMap", "secret", "downwardAPI"}) add(volume.json()[source]);
  for (const corev1::VolumeProjection source : volume.projected().sources()) {
    if (source.json().empty())
      errors.warn(fmt::format(R"(volume "{}" (Projected) has an empty source)", volume.name()));
    for (const Member& m : source.json().members()) add(m.value);
    if (source.has_service_account_token())
      files.insert(source.service_account_token().path() + "/");
  }
  std::string_view previous;
  for (const std::string_view file : files) {
    if (!previous.empty() && file.starts_with(previous))
      errors.warn(fmt::format(R"(volume "{}": overlapping paths: "{}" with "{}")", volume.name(),
                              file.substr(0, file.size() - 1),
                              previous.substr(0, previous.size() - 1)));
    previous = file;
  }
}

class PortWarnings {
 public:
  explicit PortWarnings(FieldErrors& errors) : errors_(errors) {}

  void add(const Path& path, corev1::ContainerPort port) {
    if (!port.host_ip().empty() && port.host_port() == 0)
      errors_.warn(path + ": hostIP set without hostPort");
    if (!port.name().empty()) {
      const auto [first, added] = names_.emplace(port.name(), path);
      if (!added)
        errors_.warn(fmt::format(R"({}: duplicate port name "{}"; {} is the one that is used)",
                                 path, port.name(), first->second));
    }
    const auto [first, added] = numbers_.emplace(
        std::pair<std::int64_t, std::string_view>(port.container_port(), port.protocol().str()),
        std::pair(path, port));
    if (added) return;
    const auto& [other_path, other] = first->second;
    const bool same_port = port.host_port() == other.host_port();
    if (same_port && port.host_ip() == other.host_ip())
      errors_.warn(path + ": duplicate port definition with " + other_path);
    else if (port.host_port() == 0 || other.host_port() == 0 ||
             (same_port && port.host_ip().empty() != other.host_ip().empty()))
      errors_.warn(path + ": overlapping port definition with " + other_path);
  }

 private:
  FieldErrors& errors_;
  std::map<std::string_view, Path> names_;
  std::map<std::pair<std::int64_t, std::string_view>, std::pair<Path, corev1::ContainerPort>>
      numbers_;
};

}  // namespace

void warn_about_node_label(FieldErrors& errors, const Path& path, std::string_view label) {
  for (const auto& [name, notice] : kDeprecatedNodeLabels)
    if (name == label) errors.warn(path + ": " + std::string(notice));
}

void warn_about_node_terms(FieldErrors& errors, const Path& path, corev1::NodeSelector selector) {
  for (std::size_t i = 0; i < selector.node_selector_terms().size(); ++i)
    warn_about_node_term(errors, at(child(path, "nodeSelectorTerms"), i),
                         selector.node_selector_terms()[i]);
}

void warn_about_volume_source(FieldErrors& errors, const Path& path, const Value& holder) {
  for (const auto& [source, release] : kRemovedVolumes)
    if (holder.has(source))
      errors.warn(
          fmt::format("{}: deprecated, and non-functional since {}", child(path, source), release));
}

// "100m" of memory is a tenth of a byte.
void warn_about_fractions(FieldErrors& errors, const Path& path, const Value& resources) {
  for (const Member& list : resources.members()) {
    for (const char* name : {"memory", "ephemeral-storage", "storage"}) {
      const std::string& text = list.value[name].as_string();
      if (!text.ends_with('m')) continue;  // as quantities are written after decoding
      errors.warn(fmt::format(
          R"({}.resources.{}[{}]: fractional byte value "{}" is invalid, must be an integer)", path,
          std::string_view(list.name), name, text));
    }
  }
}

void warn_about_pod(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod) {
  const corev1::PodSpec spec = pod.spec();
  const Path here = child(path, "spec");
  warn_about_placement(errors, here, spec);
  warn_about_annotations(errors, path, pod);
  for (std::size_t i = 0; i < spec.volumes().size(); ++i) {
    warn_about_volume_source(errors, at(child(here, "volumes"), i), spec.volumes()[i].json());
    warn_about_overlaps(errors, spec.volumes()[i]);
  }
  warn_duplicates(errors, here, spec.host_aliases().json(), "ip",
                  R"({}.hostAliases[{}].ip: duplicate ip "{}")");
  warn_duplicates(errors, here, spec.image_pull_secrets().json(), "name",
                  R"({}.imagePullSecrets[{}].name: duplicate name "{}")");
  for (std::size_t i = 0; i < spec.image_pull_secrets().size(); ++i)
    if (spec.image_pull_secrets()[i].name().empty())
      errors.warn(at(child(here, "imagePullSecrets"), i) + R"(.name: invalid empty name "")");
  PortWarnings ports(errors);
  for_each_container(here, spec, [&](const Path& at_container, corev1::Container container) {
    warn_about_fractions(errors, at_container, container.resources().json());
    warn_duplicates(errors, at_container, container.env().json(), "name",
                    R"({}.env[{}]: hides previous definition of "{}", )"
                    R"(which may be dropped when using apply)");
    for (std::size_t i = 0; i < container.ports().size(); ++i)
      ports.add(at(child(at_container, "ports"), i), container.ports()[i]);
  });
  if (spec.termination_grace_period_seconds() < 0)
    errors.warn(here + ".terminationGracePeriodSeconds: a negative value is treated as 1");
}

}  // namespace skiff::api
