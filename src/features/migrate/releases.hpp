// Hands the releases of k3s' Helm controller over to the built-in one.
#pragma once

#include "objects.hpp"

namespace skiff::migrate {

// The HelmChart for which k3s has created the object; its name is "" if there is none.
api::NamespacedName chart_of(const Object& object);

// Marks the objects that k3s has created for HelmCharts as theirs, and the Jobs as current. Returns
// a line for each ClusterRoleBinding among them that skiff would not have created. Blocks to read
// the charts in `static_dir`.
std::vector<std::string> adopt_releases(std::vector<Object>& objects,
                                        const std::string& static_dir);

}  // namespace skiff::migrate
