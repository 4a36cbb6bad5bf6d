// Removes from a k3s cluster's objects what skiff's built-in components replace. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::migrate {

struct AddOns {
  std::vector<std::string> removed;  // the workloads, Services and charts among the removed objects
  bool had_local_storage = false;    // k3s ran its local-path-provisioner
  // Why k3s' Traefik stays, as a Helm release; "" if it does not.
  std::string traefik_kept_for;
  bool has_custom_dns = false;
};

// Whether k3s has written this entry of its manifests directory, or of its directory of charts.
bool is_packaged_file(std::string_view name);

// Also removes what k3s' controllers have generated, and their finalizers. Never removes a
// namespace, a CRD or a volume.
AddOns remove_add_ons(std::vector<Object>& objects);

}  // namespace skiff::migrate
