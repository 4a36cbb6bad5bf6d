#include "releases.hpp"

#include <fmt/format.h>

#include "skiff/features/helm/inputs.hpp"

namespace skiff::migrate {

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
