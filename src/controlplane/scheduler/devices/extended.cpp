#include "devices/extended.hpp"

#include <algorithm>
#include <vector>

#include "skiff/api/editors/resource.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::scheduler {
namespace {

using Mapping = Document<corev1::ContainerExtendedResourceRequest>;

struct Request {
  std::string name;  // "" for none
  std::int64_t count = 0;
};

// Computes the device requests for one extended resource of a pod.
class RequestBuilder {
 public:
  RequestBuilder(std::vector<corev1::Container> containers, std::size_t init_count,
                 std::string name)
      : containers_(std::move(containers)),
        init_count_(init_count),
        resource_(std::move(name)),
        long_running_(containers_.size()) {}

  void build() {
    for (std::size_t i = 0; i < containers_.size(); ++i) {
      if (i >= init_count_ || api::is_sidecar(containers_[i]))
        long_running_[i] = request_beyond(i, 0);
      if (!long_running_[i].name.empty()) add_mapping(i, long_running_[i].name);
    }
    // Init containers run sequentially, so the largest request covers all of them.
    std::vector<std::size_t> need_more;
    for (std::size_t i = 0; i < init_count_; ++i) {
      if (api::is_sidecar(containers_[i])) continue;
      const Request extra = request_beyond(i, map_reusable_requests(i));
      if (extra.name.empty()) continue;
      need_more.push_back(i);
      if (extra.count > shared_by_init_.count) shared_by_init_ = extra;
    }
    for (const std::size_t i : need_more) add_mapping(i, shared_by_init_.name);
  }

  std::vector<Request> requests() const {
    std::vector<Request> out = long_running_;
    out.push_back(shared_by_init_);
    std::erase_if(out, [](const Request& r) { return r.name.empty(); });
    return out;
  }
  const std::vector<Mapping>& mappings() const noexcept { return mappings_; }

 private:
  std::int64_t wanted(std::size_t i) const {
    const auto quantity =
        api::Quantity::parse(containers_[i].resources().requests()[resource_].as_string());
    return quantity ? quantity->value() : 0;
  }

  // Returns the request for devices that the container needs beyond `have`.
  Request request_beyond(std::size_t i, std::int64_t have) const {
    if (wanted(i) <= have) return {};
    std::vector<std::string> names;
    for (const auto [name, amount] : containers_[i].resources().requests())
      names.emplace_back(name);
    std::ranges::sort(names);
    const auto place = std::ranges::find(names, resource_) - names.begin();
    return {fmt::format("container-{}-request-{}", i, place), wanted(i) - have};
  }

  // Reuses devices of later containers and returns their number.
  std::int64_t map_reusable_requests(std::size_t i) {
    std::int64_t sum = 0;
    for (std::size_t later = i; later < long_running_.size() && sum < wanted(i); ++later) {
      if (long_running_[later].name.empty()) continue;
      sum += long_running_[later].count;
      add_mapping(i, long_running_[later].name);
    }
    return sum;
  }

  void add_mapping(std::size_t i, const std::string& request) {
    mappings_.emplace_back()
        .edit()
        .set_container_name(containers_[i].name())
        .set_resource_name(resource_)
        .set_request_name(request);
  }

  std::vector<corev1::Container> containers_;  // the init containers first
  std::size_t init_count_;
  std::string resource_;
  std::vector<Request> long_running_;  // for long-running containers, by index
  Request shared_by_init_;             // shared by the other init containers
  std::vector<Mapping> mappings_;
};

}  // namespace

ExtendedResourceClaim extended_resource_claim(corev1::Pod pod, const ResourceClasses& classes) {
  std::vector<corev1::Container> containers;
  for (const auto c : pod.spec().init_containers()) containers.push_back(c);
  for (const auto c : pod.spec().containers()) containers.push_back(c);
  ExtendedResourceClaim out;
  std::map<std::string, Document<resourcev1::DeviceRequest>> requests;  // by name
  for (const auto& [name, device_class] : classes) {
    RequestBuilder builder(containers, pod.spec().init_containers().size(), name);
    builder.build();
    for (const Request& request : builder.requests()) {
      const auto exactly = requests[request.name].edit().set_name(request.name).exactly();
      exactly.set_device_class_name(device_class);
      exactly.set_allocation_mode(resourcev1::DeviceAllocationMode::kExactCount)
          .set_count(request.count);
    }
    out.mappings.insert(out.mappings.end(), builder.mappings().begin(), builder.mappings().end());
  }
  const auto metadata = out.claim.edit().metadata();
  metadata.set_generate_name(pod.name() + "-extended-resources-").set_namespace(pod.ns());
  metadata.annotations().set(api::kExtendedResourceClaim, "true");
  const auto owner = metadata.owner_references().add().set_api_version("v1").set_kind("Pod");
  owner.set_name(pod.name()).set_uid(pod.uid()).set_controller(true);
  const auto list = out.claim.edit().spec().devices().requests();
  list.reset();
  for (auto& [name, request] : requests) list.add(std::move(request));
  return out;
}

}  // namespace skiff::scheduler
