// Removes from a k3s cluster's objects what skiff's built-in components replace. Pure functions.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::migrate {

struct AddOns {
  std::vector<std::string> removed;  // the workloads, Services and charts among the removed objects
  std::set<std::string> deployed;    // the manifests that have objects, such as "coredns"
  std::vector<std::string> given_traefik_class;  // the Ingresses that had no class
  // Why k3s' Traefik stays, as a Helm release; "" if it does not.
  std::string traefik_kept_for;
  bool has_custom_dns = false;
};

// Whether k3s has written this entry of its manifests directory, or of its directory of charts.
bool is_packaged_file(std::string_view name);

// Also removes what k3s' controllers have generated, and their finalizers. Never removes a
// namespace, a volume or a CRD other than k3s' own, and leaves no reference to a removed owner.
AddOns remove_add_ons(std::vector<Object>& objects);

// Hands the releases of k3s' Helm controller over to the built-in one.

// The HelmChart for which k3s has created the object; its name is "" if there is none.
api::NamespacedName chart_of(const Object& object);

// Marks the objects that k3s has created for HelmCharts as theirs, and the Jobs as current. Returns
// a line for each ClusterRoleBinding among them that skiff would not have created. Blocks to read
// the charts in `static_dir`.
std::vector<std::string> adopt_releases(std::vector<Object>& objects,
                                        const std::string& static_dir);

}  // namespace skiff::migrate
