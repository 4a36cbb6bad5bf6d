// API warnings (KEP-1693) for input that is valid but probably a mistake. kubectl prints them.
#include <fmt/format.h>

#include <set>

#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// `text` gets `path`, the index and the name.
void warn_duplicates(FieldErrors& errors, const Path& path, const Value& list, const char* by,
                     std::string_view text) {
  if (list.size() < 2) return;
  std::set<std::string_view> seen;
  for (std::size_t i = 0; i < list.size(); ++i) {
    const std::string& name = list[i][by].as_string();
    const bool extends = list[i]["value"].as_string().find("$(" + name + ")") != std::string::npos;
    if (!seen.insert(name).second && !extends)
      errors.warn(fmt::format(fmt::runtime(text), path, i, name));
  }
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

void warn_about_pod_spec(FieldErrors& errors, const Path& path, const Value& spec) {
  for (const char* name : {"os", "arch"})
    if (!spec["nodeSelector"].empty() &&
        spec["nodeSelector"].has(std::string("beta.kubernetes.io/") + name))
      errors.warn(
          fmt::format(R"({0}.nodeSelector[beta.kubernetes.io/{1}]: deprecated since v1.14; )"
                      R"(use "kubernetes.io/{1}" instead)",
                      path, name));
  warn_duplicates(errors, path, spec["hostAliases"], "ip",
                  R"({}.hostAliases[{}].ip: duplicate ip "{}")");
  warn_duplicates(errors, path, spec["imagePullSecrets"], "name",
                  R"({}.imagePullSecrets[{}].name: duplicate name "{}")");
  for (const char* list : {"initContainers", "containers"}) {
    for (std::size_t i = 0; i < spec[list].size(); ++i) {
      const Path here = at(child(path, list), i);
      warn_about_fractions(errors, here, spec[list][i]["resources"]);
      warn_duplicates(errors, here, spec[list][i]["env"], "name",
                      R"({}.env[{}]: hides previous definition of "{}", )"
                      R"(which may be dropped when using apply)");
    }
  }
}

void of_pod(const Subject& s) {
  if (!s.old) warn_about_pod_spec(s.errors, "spec", s.doc["spec"]);
}

void of_workload(const Subject& s) {
  const Value& spec = s.doc["spec"];
  if (spec == s.before()["spec"]) return;
  warn_about_pod_spec(s.errors, "spec.template.spec", spec["template"]["spec"]);
  warn_about_pod_spec(s.errors, "spec.jobTemplate.spec.template.spec",
                      spec["jobTemplate"]["spec"]["template"]["spec"]);
}

void of_claim(const Subject& s) {
  warn_about_fractions(s.errors, "spec", s.doc["spec"]["resources"]);
}

void of_service(const Subject& s) {
  const Value& spec = s.doc["spec"];
  if (spec.has("externalName") && spec["type"].as_string() != "ExternalName")
    s.errors.warn(R"(spec.externalName is ignored when spec.type is not "ExternalName")");
  if (spec["clusterIP"].as_string() != "None") return;
  for (const char* field : {"loadBalancerIP", "externalIPs"})
    if (spec.has(field)) s.errors.warn(child("spec", field) + " is ignored for headless services");
  if (spec["sessionAffinity"].as_string() == "ClientIP")
    s.errors.warn("spec.SessionAffinity is ignored for headless services");
}

void of_ingress(const Subject& s) {
  if (s.old || s.doc["spec"].has("ingressClassName") ||
      !s.doc["metadata"]["annotations"].has("kubernetes.io/ingress.class"))
    return;
  s.errors.warn(R"(annotation "kubernetes.io/ingress.class" is deprecated, )"
                R"(please use 'spec.ingressClassName' instead)");
}

constexpr KindRule kWarningsRules[] = {
    {"io.k8s.api.core.v1.Pod", of_pod},
    {"io.k8s.api.core.v1.ReplicationController", of_workload},
    {"io.k8s.api.apps.v1.Deployment", of_workload},
    {"io.k8s.api.apps.v1.ReplicaSet", of_workload},
    {"io.k8s.api.apps.v1.StatefulSet", of_workload},
    {"io.k8s.api.apps.v1.DaemonSet", of_workload},
    {"io.k8s.api.batch.v1.Job", of_workload},
    {"io.k8s.api.batch.v1.CronJob", of_workload},
    {"io.k8s.api.core.v1.PersistentVolumeClaim", of_claim},
    {"io.k8s.api.core.v1.Service", of_service},
    {"io.k8s.api.networking.v1.Ingress", of_ingress},
};

}  // namespace

std::span<const KindRule> warning_rules() { return kWarningsRules; }

}  // namespace skiff::api
