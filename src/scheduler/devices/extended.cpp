#include "devices/extended.hpp"

#include <algorithm>
#include <vector>

#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/quantity.hpp"

namespace skiff::scheduler {
namespace {

using api::Value;

struct Request {
  std::string name;  // "" for none
  std::int64_t count = 0;
};

// One resource of one pod.
class Resource {
 public:
  Resource(std::vector<const Value*> containers, std::size_t inits, std::string name)
      : containers_(std::move(containers)),
        inits_(inits),
        name_(std::move(name)),
        lasting_(containers_.size()) {}

  void read() {
    for (std::size_t i = 0; i < containers_.size(); ++i) {
      if (i >= inits_ || api::is_sidecar(*containers_[i])) lasting_[i] = more(i, 0);
      if (!lasting_[i].name.empty()) map(i, lasting_[i].name);
    }
    // Init containers run sequentially, so the largest request covers all of them.
    std::vector<std::size_t> short_of;
    for (std::size_t i = 0; i < inits_; ++i) {
      if (api::is_sidecar(*containers_[i])) continue;
      const Request extra = more(i, reuse(i));
      if (extra.name.empty()) continue;
      short_of.push_back(i);
      if (extra.count > passing_.count) passing_ = extra;
    }
    for (const std::size_t i : short_of) map(i, passing_.name);
  }

  std::vector<Request> requests() const {
    std::vector<Request> out = lasting_;
    out.push_back(passing_);
    std::erase_if(out, [](const Request& r) { return r.name.empty(); });
    return out;
  }
  const std::vector<Value>& mappings() const noexcept { return mappings_; }

 private:
  std::int64_t wanted(std::size_t i) const {
    const auto quantity =
        api::Quantity::parse((*containers_[i])["resources"]["requests"][name_].as_string());
    return quantity ? quantity->value() : 0;
  }

  // Returns the request for devices that the container needs beyond `have`.
  Request more(std::size_t i, std::int64_t have) const {
    if (wanted(i) <= have) return {};
    std::vector<std::string> names;
    for (const api::Member& m : (*containers_[i])["resources"]["requests"].members()) {
      names.emplace_back(m.name);
    }
    std::ranges::sort(names);
    const auto place = std::ranges::find(names, name_) - names.begin();
    return {"container-" + std::to_string(i) + "-request-" + std::to_string(place),
            wanted(i) - have};
  }

  // Reuses devices of later containers and returns their number.
  std::int64_t reuse(std::size_t i) {
    std::int64_t sum = 0;
    for (std::size_t later = i; later < lasting_.size() && sum < wanted(i); ++later) {
      if (lasting_[later].name.empty()) continue;
      sum += lasting_[later].count;
      map(i, lasting_[later].name);
    }
    return sum;
  }

  void map(std::size_t i, const std::string& request) {
    Value mapping = Value::object({{"containerName", (*containers_[i])["name"]}});
    mapping.set("resourceName", name_);
    mapping.set("requestName", request);
    mappings_.push_back(std::move(mapping));
  }

  std::vector<const Value*> containers_;
  std::size_t inits_;
  std::string name_;
  std::vector<Request> lasting_;  // for long-running containers, by index
  Request passing_;               // shared by all other containers
  std::vector<Value> mappings_;
};

}  // namespace

ExtendedRequests extended_requests(const api::Object& pod, const ResourceClasses& classes) {
  std::vector<const Value*> containers;
  for (const Value& c : pod["spec"]["initContainers"].items()) containers.push_back(&c);
  const std::size_t inits = containers.size();
  for (const Value& c : pod["spec"]["containers"].items()) containers.push_back(&c);
  std::map<std::string, Value> requests;  // by name
  ExtendedRequests out{Value::array(), Value::array()};
  for (const auto& [name, device_class] : classes) {
    Resource resource(containers, inits, name);
    resource.read();
    for (const Request& request : resource.requests()) {
      Value exactly = Value::object({{"deviceClassName", Value(device_class)}});
      exactly.set("allocationMode", "ExactCount");
      exactly.set("count", request.count);
      Value whole = Value::object({{"name", Value(request.name)}});
      whole.set("exactly", std::move(exactly));
      requests.emplace(request.name, std::move(whole));
    }
    for (const Value& mapping : resource.mappings()) out.mappings.push_back(mapping);
  }
  for (auto& [name, request] : requests) out.requests.push_back(std::move(request));
  return out;
}

Value extended_claim(const api::Object& pod, Value requests) {
  Value claim = Value::object({{"apiVersion", "resource.k8s.io/v1"}, {"kind", "ResourceClaim"}});
  Value& metadata = claim.member("metadata");
  metadata.set("generateName", pod.name() + "-extended-resources-");
  metadata.set("namespace", pod.ns());
  metadata.member("annotations").set(api::kExtendedResourceClaim, "true");
  Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Pod"}});
  owner.set("name", pod.name());
  owner.set("uid", pod.uid());
  owner.set("controller", true);
  metadata.set("ownerReferences", Value::array({std::move(owner)}));
  claim.member("spec").member("devices").set("requests", std::move(requests));
  return claim;
}

}  // namespace skiff::scheduler
