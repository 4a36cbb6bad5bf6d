#include "eviction/storage_limits.hpp"

#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::kubelet {
namespace {

std::uint64_t amount(const Value& quantity) {
  const auto parsed = api::Quantity::parse(quantity.as_string());
  return parsed && !parsed->negative() ? static_cast<std::uint64_t>(parsed->value()) : 0;
}

// An emptyDir's own limit; 0: none, or it is memory and limited by its mount.
std::uint64_t limit_of(const Value& volume) {
  const Value& directory = volume["emptyDir"];
  return directory["medium"].as_string() == "Memory" ? 0 : amount(directory["sizeLimit"]);
}

std::uint64_t limit_of_container(const Value& container) {
  return amount(container["resources"]["limits"]["ephemeral-storage"]);
}

// As upstream, a container without a limit adds nothing to it.
std::uint64_t limit_of_pod(const Value& pod) {
  const api::ResourceList limits = api::pod_limits(pod);
  const auto it = limits.find("ephemeral-storage");
  return it == limits.end() || it->second.negative()
             ? 0
             : static_cast<std::uint64_t>(it->second.value());
}

std::uint64_t found(const std::map<std::string, std::uint64_t>& in, const Value& named) {
  const auto it = in.find(named["name"].as_string());
  return it == in.end() ? 0 : it->second;
}

}  // namespace

bool has_storage_limits(const Value& pod) {
  const auto volumes = pod["spec"]["volumes"].items();
  return std::any_of(volumes.begin(), volumes.end(),
                     [](const Value& v) { return limit_of(v) > 0; }) ||
         limit_of_pod(pod) > 0;
}

std::string over_storage_limit(const Value& pod, const DiskUse& use) {
  std::uint64_t total = use.pod_files;
  for (const Value& v : pod["spec"]["volumes"].items()) {
    const std::uint64_t used = found(use.volumes, v);
    total += used;
    if (limit_of(v) > 0 && used > limit_of(v)) {
      return "Usage of EmptyDir volume \"" + v["name"].as_string() + "\" exceeds the limit \"" +
             v["emptyDir"]["sizeLimit"].as_string() + "\". ";
    }
  }
  for (const Value& c : pod["spec"]["containers"].items()) {
    const std::uint64_t limit = limit_of_container(c);
    if (limit > 0 && found(use.containers, c) > limit) {
      return "Container " + c["name"].as_string() +
             " exceeded its local ephemeral storage limit \"" +
             c["resources"]["limits"]["ephemeral-storage"].as_string() + "\". ";
    }
  }
  for (const auto& [name, used] : use.containers) total += used;
  const std::uint64_t limit = limit_of_pod(pod);
  if (limit == 0 || total <= limit) return "";
  return "Pod ephemeral local storage usage exceeds the total limit of containers " +
         api::Quantity::of(static_cast<std::int64_t>(limit)).to_string() + ". ";
}

}  // namespace skiff::kubelet
