// The pure part of the namespace controller.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// The objects that remain in a terminating namespace.
struct RemainingContent {
  std::map<std::string, std::int64_t> instances;   // "pods." -> how many
  std::map<std::string, std::int64_t> finalizers;  // finalizer -> how many objects have it
  std::vector<std::string> failures;      // one for each resource that could not be deleted
  std::vector<std::string> undiscovered;  // group-versions whose discovery failed: "example.com/v1"
  bool empty() const { return instances.empty() && failures.empty() && undiscovered.empty(); }
};

// The five conditions of a Terminating namespace.
Document<corev1::NamespaceStatus> namespace_status(corev1::Namespace ns,
                                                   const RemainingContent& remaining, WallTime now);

struct ContentResource {
  std::string group;
  std::string version;
  std::string plural;
};

// The built-in namespaced resources whose objects are deleted with their namespace, pods first.
std::vector<ContentResource> namespace_content();

}  // namespace skiff::controllers
