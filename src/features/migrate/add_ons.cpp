#include "add_ons.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/features/helm/inputs.hpp"

namespace skiff::migrate {
namespace {

namespace corev1 = api::corev1;

constexpr std::string_view kSystem = "kube-system";
// The names of k3s' manifest files, without those of the RuntimeClasses and of the role that lets
// users read metrics, whose objects stay.
constexpr std::string_view kReplacedAddons[] = {"auth-delegator",
                                                "auth-reader",
                                                "ccm",
                                                "coredns",
                                                "local-storage",
                                                "metrics-apiservice",
                                                "metrics-server-deployment",
                                                "metrics-server-service",
                                                "resource-reader",
                                                "rolebindings",
                                                "traefik"};

// The name of the manifest file that the object came from, or "".
std::string addon_of(const Object& object) {
  return object.applied_for("k3s.cattle.io/v1, Kind=Addon").name;
}

bool is_named(const Object& object, std::string_view plural, std::string_view name) {
  return object.plural == plural && object.view().ns() == kSystem && object.view().name() == name;
}

bool belongs_to_traefik_release(const Object& object) {
  const auto view = object.view();
  if (object.is<corev1::Secret>() && view.ns() == kSystem && view.labels()["owner"] == "helm") {
    return view.labels()["name"] == "traefik";
  }
  return view.annotations()["meta.helm.sh/release-name"] == "traefik" &&
         view.annotations()["meta.helm.sh/release-namespace"] == kSystem;
}

// Whether the object configures Traefik in a way that the built-in Ingress controller cannot
// follow.
bool needs_traefik(const Object& object) {
  using api::networkingv1::IngressClass;
  const bool is_traefik_kind =
      object.group == "traefik.io" || object.group == "traefik.containo.us" ||
      (object.is<IngressClass>() && object.view().name() != "traefik" &&
       IngressClass(object.document).spec().controller() == "traefik.io/ingress-controller");
  return (is_traefik_kind && !belongs_to_traefik_release(object)) ||
         is_named(object, "helmchartconfigs", "traefik");
}

// Traefik also serves the Ingresses that have no class, such as those that are older than it.
void set_traefik_class(Object& object, std::vector<std::string>& changed) {
  using api::networkingv1::Ingress;
  if (object.is<Ingress>() && Ingress(object.document).spec().ingress_class_name().empty() &&
      !object.view().annotations().contains("kubernetes.io/ingress.class")) {
    api::edit<Ingress>(object.document).spec().set_ingress_class_name("traefik");
    changed.push_back(object.to_string());
  }
}

// Of the objects for a HelmChart, its finished Job and the Job's permissions stay. A Job that was
// interrupted would go on with its failure policy, and might reinstall the release.
bool is_recreated_for_chart(const Object& object) {
  if (!object.is("batch", "jobs")) {
    return object.is<corev1::Secret>() || object.is<corev1::ConfigMap>();
  }
  return !api::is_condition_true(object.document, "Complete") &&
         !api::is_condition_true(object.document, "Failed");
}

// k3s' schema of an Addon would prune the status that skiff writes.
bool is_k3s_crd(const Object& object) {
  const auto& name = object.view().name();
  return object.group == "apiextensions.k8s.io" &&
         name.substr(name.find('.') + 1) == "k3s.cattle.io";
}

// What k3s and the upstream components in it generate, and skiff creates again or does not need.
bool is_generated(const Object& object) {
  const auto view = object.view();
  const auto& name = view.name();
  if (object.group == "k3s.cattle.io" || is_k3s_crd(object)) return true;
  if (!chart_of(object).name.empty()) return is_recreated_for_chart(object);
  if (object.is("apps", "daemonsets")) {
    return view.labels().contains("svccontroller.k3s.cattle.io/svcname");
  }
  if (object.is("apiregistration.k8s.io", "apiservices")) {
    return view.labels().contains("kube-aggregator.kubernetes.io/automanaged");
  }
  if (object.is("networking.k8s.io", "ipaddresses")) {
    return view.labels()["ipaddress.kubernetes.io/managed-by"] == "ipallocator.k8s.io";
  }
  if (view.ns() != kSystem) return false;
  if (object.is("coordination.k8s.io", "leases")) {
    return view.labels().contains("apiserver.kubernetes.io/identity") || name == "k3s" ||
           name.starts_with("k3s-") || name == "kube-controller-manager" ||
           name == "kube-scheduler";
  }
  if (object.is<corev1::Secret>()) {
    return name == "k3s-serving" || name.ends_with(".node-password.k3s");
  }
  return is_named(object, "configmaps", "extension-apiserver-authentication");
}

bool is_always_kept(const Object& object) {
  return object.is<corev1::Namespace>() || object.is<corev1::PersistentVolume>() ||
         object.is<corev1::PersistentVolumeClaim>() ||
         (object.group == "apiextensions.k8s.io" && !is_k3s_crd(object)) ||
         object.is("storage.k8s.io", "storageclasses");
}

// Adds what controllers have created for the objects in `uids`. Other dependents are the user's.
void add_dependents(const std::vector<Object>& objects, std::set<std::string>& uids) {
  constexpr std::string_view kControlled[] = {"controllerrevisions", "endpointslices", "pods",
                                              "replicasets"};
  std::set<api::NamespacedName> services;
  std::set<api::NamespacedName> charts;
  for (const Object& object : objects) {
    if (!uids.contains(object.view().uid())) continue;
    if (object.is<corev1::Service>()) services.insert(object.view().key());
    if (object.is("helm.cattle.io", "helmcharts")) charts.insert(object.view().key());
  }
  const auto is_dependent = [&](const Object& object) {
    if (object.is<corev1::Endpoints>()) return services.contains(object.view().key());
    if (charts.contains(chart_of(object))) return true;
    const auto owners = object.view().metadata().owner_references();
    return std::ranges::count(kControlled, object.plural) != 0 && !owners.empty() &&
           std::ranges::all_of(owners, [&](auto owner) { return uids.contains(owner.uid()); });
  };
  for (std::size_t before = 0; before != uids.size();) {
    before = uids.size();
    for (const Object& object : objects) {
      if (is_dependent(object)) uids.insert(object.view().uid());
    }
  }
}

// Returns true if that completes the object's deletion.
bool remove_k3s_finalizers(Object& object, bool k3s_cloud_controller) {
  const auto is_k3s_finalizer = [&](const std::string& name) {
    if (object.is<corev1::Node>()) {
      return name == "wrangler.cattle.io/node" ||
             name == "wrangler.cattle.io/managed-etcd-controller";
    }
    if (object.is<corev1::Service>()) {
      return name == "svccontroller.k3s.cattle.io/daemonset" ||
             (k3s_cloud_controller && name == "service.kubernetes.io/load-balancer-cleanup");
    }
    return object.group == "helm.cattle.io" && name == "wrangler.cattle.io/on-helm-chart-remove";
  };
  return object.edit_metadata().finalizers().erase_if(is_k3s_finalizer) &&
         object.view().deleting() && object.view().metadata().finalizers().empty();
}

// k3s' cloud controller sets the provider ID of the nodes.
bool has_k3s_cloud_controller(const std::vector<Object>& objects) {
  return std::ranges::none_of(objects, [](const Object& object) {
    if (!object.is<corev1::Node>()) return false;
    const auto& provider = corev1::Node(object.document).spec().provider_id();
    return !provider.empty() && !provider.starts_with("k3s://");
  });
}

}  // namespace

bool is_packaged_file(std::string_view name) {
  if (name.starts_with("traefik-") && name.ends_with(".tgz")) return true;
  if (name.ends_with(".yaml")) name.remove_suffix(5);
  return name == "metrics-server" || name == "runtimes" ||
         std::ranges::count(kReplacedAddons, name) != 0;
}

AddOns remove_add_ons(std::vector<Object>& objects) {
  AddOns out;
  const bool had_traefik =
      std::ranges::any_of(objects, [](const Object& o) { return addon_of(o) == "traefik"; });
  if (const auto user = std::ranges::find_if(objects, needs_traefik);
      had_traefik && user != objects.end()) {
    out.traefik_kept_for = user->to_string();
  }
  const bool removes_traefik = had_traefik && out.traefik_kept_for.empty();
  const bool k3s_cloud_controller = has_k3s_cloud_controller(objects);
  std::set<std::string> uids;
  for (Object& object : objects) {
    const std::string addon = addon_of(object);
    out.deployed.insert(addon);
    if (removes_traefik) set_traefik_class(object, out.given_traefik_class);
    out.has_custom_dns |= is_named(object, "configmaps", "coredns-custom");
    if (is_always_kept(object)) continue;
    const bool replaced = std::ranges::count(kReplacedAddons, addon) != 0 ||
                          (removes_traefik && belongs_to_traefik_release(object));
    if (!replaced && !is_generated(object) &&
        !remove_k3s_finalizers(object, k3s_cloud_controller)) {
      continue;
    }
    uids.insert(object.view().uid());
    if (object.group == "apps" || object.plural == "helmcharts" || object.is<corev1::Service>()) {
      out.removed.push_back(object.to_string());
    }
  }
  add_dependents(objects, uids);
  uids.erase("");
  std::erase_if(objects, [&](const Object& object) { return uids.contains(object.view().uid()); });
  for (Object& object : objects) {  // which the garbage collector would otherwise delete
    object.edit_metadata().owner_references().erase_if(
        [&](auto owner) { return uids.contains(owner.uid()); });
  }
  return out;
}

api::NamespacedName chart_of(const Object& object) {
  api::NamespacedName chart = object.applied_for("helm.cattle.io/v1, Kind=HelmChart");
  // k3s creates nothing in another namespace. Such an object is a user's, with copied annotations.
  if (!object.view().ns().empty() && object.view().ns() != chart.ns) return {};
  return chart;
}

std::vector<std::string> adopt_releases(std::vector<Object>& objects,
                                        const std::string& static_dir) {
  std::vector<std::string> bindings;
  for (Object& object : objects) {
    const api::NamespacedName chart = chart_of(object);
    if (chart.name.empty()) continue;
    object.edit_metadata().labels().set(helm::kHelmChartLabel, chart.name);
    if (object.is("rbac.authorization.k8s.io", "clusterrolebindings") &&
        chart.ns != "kube-system") {
      bindings.push_back(fmt::format("{} (HelmChart {})", object.to_string(), chart.to_string()));
    }
    if (!object.is("batch", "jobs")) continue;
    const auto find = [&](const char* group, const char* plural, const std::string& name) {
      const auto found = std::ranges::find_if(objects, [&](const Object& o) {
        return o.is(group, plural) && o.view().ns() == chart.ns && o.view().name() == name;
      });
      return found == objects.end() ? api::Value() : found->document;
    };
    const auto find_secret = [&](const std::string& name) { return find("", "secrets", name); };
    const std::string hash = helm::read_input_hash(
        find("helm.cattle.io", "helmcharts", chart.name),
        find("helm.cattle.io", "helmchartconfigs", chart.name), find_secret, static_dir);
    object.edit_metadata().annotations().set(helm::kInputHashAnnotation, hash);
  }
  return bindings;
}

}  // namespace skiff::migrate
