// API warnings (KEP-1693) for pods and pod templates.
#include <fmt/format.h>

#include <map>
#include <set>

#include "skiff/lib/base/budget.hpp"
#include "validation/pod_annotations.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

using Deprecation = std::pair<std::string_view, std::string_view>;  // a name and a detail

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

// The field that replaces each annotation.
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

// Calls `warn(index)` for each element that has the same `key_of` as an earlier one.
template <class T, class Warn>
void for_each_duplicate(ListView<T> list, const String& (T::*key_of)() const, const Warn& warn) {
  if (list.size() < 2) return;
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < list.size(); ++i)
    if (!seen.insert((list[i].*key_of)()).second) warn(i);
}

// A variable that refers to its previous value does not hide it.
void warn_about_hidden_variables(FieldErrors& errors, const Path& path,
                                 ListView<corev1::EnvVar> env) {
  for_each_duplicate(env, &corev1::EnvVar::name, [&](std::size_t i) {
    // Unlike std::string::find, memmem takes linear time.
    const auto& value = env[i].value();
    const std::string reference = "$(" + env[i].name() + ")";
    if (::memmem(value.begin(), value.size(), reference.data(), reference.size()) != nullptr)
      return;
    errors.warn(fmt::format(R"({}.env[{}]: hides previous definition of "{}", )"
                            R"(which may be dropped when using apply)",
                            path, i, env[i].name()));
  });
}

void warn_about_node_term(FieldErrors& errors, const Path& path, corev1::NodeSelectorTerm term) {
  for (std::size_t i = 0; i < term.match_expressions().size(); ++i)
    warn_about_node_label(errors, child(at(child(path, "matchExpressions"), i), "key"),
                          term.match_expressions()[i].key());
}

// `term` is a PodAffinityTerm or a TopologySpreadConstraint.
template <class Term>
void warn_about_null_selector(FieldErrors& errors, const Path& path, Term term) {
  if (!term.has_label_selector())
    errors.warn(path + ".labelSelector: a null labelSelector results in matching no pod");
}

// `affinity` is a PodAffinity or a PodAntiAffinity.
template <class Affinity>
void warn_about_pod_affinity(FieldErrors& errors, const Path& path, Affinity affinity) {
  const auto required = affinity.required_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(path, kRequiredTerms, required))
    warn_about_null_selector(errors, here, term);
  const auto preferred = affinity.preferred_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(path, kPreferredTerms, preferred))
    warn_about_null_selector(errors, child(here, "podAffinityTerm"), term.pod_affinity_term());
}

void warn_about_node_affinity(FieldErrors& errors, const Path& path,
                              corev1::NodeAffinity affinity) {
  warn_about_node_terms(errors, child(path, kRequiredTerms),
                        affinity.required_during_scheduling_ignored_during_execution());
  const auto preferred = affinity.preferred_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(path, kPreferredTerms, preferred))
    warn_about_node_term(errors, child(here, "preference"), term.preference());
}

void warn_about_placement(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  for (const auto [label, value] : spec.node_selector())
    warn_about_node_label(errors, key(child(path, "nodeSelector"), label), label);
  for (const auto& [here, constraint] :
       elements(path, "topologySpreadConstraints", spec.topology_spread_constraints())) {
    warn_about_node_label(errors, child(here, "topologyKey"), constraint.topology_key());
    warn_about_null_selector(errors, here, constraint);
  }
  const corev1::Affinity affinity = spec.affinity();
  if (affinity.has_node_affinity())
    warn_about_node_affinity(errors, child(path, "affinity.nodeAffinity"),
                             affinity.node_affinity());
  if (affinity.has_pod_affinity())
    warn_about_pod_affinity(errors, child(path, "affinity.podAffinity"), affinity.pod_affinity());
  if (affinity.has_pod_anti_affinity())
    warn_about_pod_affinity(errors, child(path, "affinity.podAntiAffinity"),
                            affinity.pod_anti_affinity());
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

// Warns if a file's path equals another's or is below it.
void warn_about_overlaps(FieldErrors& errors, corev1::Volume volume) {
  constexpr Releases kWarnsAboutOverlaps = Releases::since(32);
  if (!kWarnsAboutOverlaps.in_effect()) return;
  std::multiset<std::string> files;
  // `sources` is a Volume or a VolumeProjection.
  const auto add_files = [&](auto sources) {
    for (const auto item : sources.config_map().items()) files.insert(item.path() + "/");
    for (const auto item : sources.secret().items()) files.insert(item.path() + "/");
    for (const auto item : sources.downward_api().items()) files.insert(item.path() + "/");
  };
  add_files(volume);
  for (const corev1::VolumeProjection source : volume.projected().sources()) {
    if (source.json().empty())
      errors.warn(fmt::format(R"(volume "{}" (Projected) has an empty source)", volume.name()));
    add_files(source);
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

void warn_about_pod_addresses(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  for (const auto& [here, alias] : elements(path, "hostAliases", spec.host_aliases()))
    warn_about_address(errors, child(here, "ip"), alias.ip());
  for (const auto& [here, server] :
       elements(path, "dnsConfig.nameservers", spec.dns_config().nameservers()))
    warn_about_address(errors, here, server);
}

class PortWarnings {
 public:
  explicit PortWarnings(FieldErrors& errors) : errors_(errors) {}

  void add(const Path& path, corev1::ContainerPort port) {
    if (!port.host_ip().empty() && port.host_port() == 0)
      errors_.warn(path + ": hostIP set without hostPort");
    constexpr Releases kWarnsAboutNames = Releases::since(33);
    if (!port.name().empty() && kWarnsAboutNames.in_effect()) {
      const auto [first, added] = names_.emplace(port.name(), path);
      if (!added)
        errors_.warn(fmt::format(R"({}: duplicate port name "{}"; {} is the one that is used)",
                                 path, port.name(), first->second));
    }
    auto& earlier = numbers_[{port.container_port(), port.protocol().str()}];
    for (const auto& [other_path, other] : earlier) {
      const std::string_view conflict = conflict_of(port, other);
      if (!work_.spend(conflict.empty() ? 1 : kWarningWork)) return;
      if (!conflict.empty())
        errors_.warn(fmt::format("{}: {} port definition with {}", path, conflict, other_path));
    }
    earlier.emplace_back(path, port);
  }

 private:
  // For two ports with the same number and protocol. Empty if they can coexist.
  static std::string_view conflict_of(corev1::ContainerPort a, corev1::ContainerPort b) {
    const bool same_host_port = a.host_port() == b.host_port();
    if (same_host_port && a.host_ip() == b.host_ip()) return "duplicate";
    const bool overlaps = a.host_port() == 0 || b.host_port() == 0 ||
                          (same_host_port && a.host_ip().empty() != b.host_ip().empty());
    return overlaps ? "overlapping" : "";
  }

  // The number of pairs is quadratic, and a response has room for only a few warnings.
  static constexpr std::size_t kMaxComparisons = 100'000, kWarningWork = 400;

  FieldErrors& errors_;
  Budget work_{kMaxComparisons};
  std::map<std::string_view, Path> names_;
  std::map<std::pair<std::int64_t, std::string_view>,
           std::vector<std::pair<Path, corev1::ContainerPort>>>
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

void warn_about_volume_source(FieldErrors& errors, const Path& path, View volume) {
  for (const auto& [source, release] : kRemovedVolumes)
    if (volume.json().has(source))
      errors.warn(
          fmt::format("{}: deprecated, and non-functional since {}", child(path, source), release));
}

// "100m" of memory is a tenth of a byte.
static void warn_about_fractions(FieldErrors& errors, const Path& path, const char* field,
                                 MapView<Value> list) {
  for (const char* name : {"memory", "ephemeral-storage", "storage"}) {
    const auto& text = list[name].as_string();
    if (!text.ends_with('m')) continue;  // as quantities are written after decoding
    errors.warn(
        fmt::format(R"({}.{}[{}]: fractional byte value "{}" is invalid, must be an integer)", path,
                    field, name, text));
  }
}

void warn_about_fractional_bytes(FieldErrors& errors, const Path& path, MapView<Value> limits,
                                 MapView<Value> requests) {
  warn_about_fractions(errors, path, "resources.limits", limits);
  warn_about_fractions(errors, path, "resources.requests", requests);
}

void warn_about_pod(FieldErrors& errors, const Path& path, corev1::PodTemplateSpec pod) {
  const corev1::PodSpec spec = pod.spec();
  const Path here = child(path, "spec");
  warn_about_placement(errors, here, spec);
  warn_about_annotations(errors, path, pod);
  for (const auto& [volume_path, volume] : elements(here, "volumes", spec.volumes())) {
    warn_about_volume_source(errors, volume_path, volume);
    warn_about_overlaps(errors, volume);
  }
  const auto aliases = spec.host_aliases();
  for_each_duplicate(aliases, &corev1::HostAlias::ip, [&](std::size_t i) {
    errors.warn(
        fmt::format(R"({}.hostAliases[{}].ip: duplicate ip "{}")", here, i, aliases[i].ip()));
  });
  if (kWarnsAboutAllAddresses.in_effect()) warn_about_pod_addresses(errors, here, spec);
  const auto secrets = spec.image_pull_secrets();
  for_each_duplicate(secrets, &corev1::LocalObjectReference::name, [&](std::size_t i) {
    errors.warn(fmt::format(R"({}.imagePullSecrets[{}].name: duplicate name "{}")", here, i,
                            secrets[i].name()));
  });
  for (std::size_t i = 0; i < secrets.size(); ++i)
    if (secrets[i].name().empty())
      errors.warn(at(child(here, "imagePullSecrets"), i) + R"(.name: invalid empty name "")");
  warn_about_fractions(errors, here, "overhead", spec.overhead());
  PortWarnings ports(errors);
  for_each_container(here, spec, [&](const Path& container_path, corev1::Container container) {
    const corev1::ResourceRequirements resources = container.resources();
    warn_about_fractional_bytes(errors, container_path, resources.limits(), resources.requests());
    warn_about_hidden_variables(errors, container_path, container.env());
    for (const auto& [port_path, port] : elements(container_path, "ports", container.ports()))
      ports.add(port_path, port);
  });
  if (spec.termination_grace_period_seconds() < 0)
    errors.warn(here + ".terminationGracePeriodSeconds: a negative value is treated as 1");
}

}  // namespace skiff::api
