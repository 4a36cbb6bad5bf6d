#include "server/extensions.hpp"

#include <fmt/format.h>

#include "config/gateway.hpp"
#include "config/host_owners.hpp"
#include "server/stored_objects.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

std::set<std::string> named_hosts(const api::Resource& resource, const Value& object) {
  if (resource.group != kGatewayGroup) return claimed_hosts(networkingv1::Ingress(object));
  std::set<std::string> out;
  for (const auto l : ListenerOwner(object).spec().listeners()) out.insert(l.hostname());
  for (const auto& host : GatewayRoute(object).spec().hostnames()) out.insert(host);
  out.erase("");
  return out;
}

class HostClaimPlugin final : public registry::AdmissionPlugin {
 public:
  HostClaimPlugin(const Clock& clock, const store::Store& store) : clock_(clock), store_(store) {}

  bool handles(const api::Resource& resource) const override {
    return resource.is("networking.k8s.io", "ingresses") || resource.group == kGatewayGroup;
  }

  Result<void> mutate(const registry::AdmissionRequest& request) override {
    using Object = api::metav1::PartialObjectMetadata;
    const WallTime now = clock_.wall();
    const WallTime second = std::chrono::floor<std::chrono::seconds>(now);
    if (std::exchange(second_, second) != second) {
      this_second_.hosts.clear();
      is_contested_ = false;
    }
    std::set<std::string> before;
    std::map<std::string, WallTime> times;
    if (request.old != nullptr && !becomes_served(request)) {
      before = named_hosts(*request.resource, *request.old);
      times = added_hosts(Object(*request.old));
    }
    const Claimant claimant{request.target->ns,
                            request.resource->group == kGatewayGroup ? request.target->ns : ""};
    std::vector<std::string> entries;
    for (const std::string& host : named_hosts(*request.resource, *request.object)) {
      if (!before.contains(host)) {
        is_contested_ |= !request.dry_run() && !this_second_.claim(host, claimant);
        if (request.old != nullptr || is_contested_) times[host] = now;
      }
      if (!times.contains(host)) continue;
      entries.push_back(fmt::format("{}={}", host, format_micro_time(times[host])));
    }
    const auto metadata = api::edit<Object>(*request.object).metadata();
    if (!entries.empty()) {
      metadata.annotations().set(kHostsAddedAnnotation, join(entries, ","));
    } else if (metadata.view().annotations().contains(kHostsAddedAnnotation)) {
      metadata.annotations().erase(kHostsAddedAnnotation);
    }
    return {};
  }

 private:
  // An Ingress of another controller has claimed nothing.
  bool becomes_served(const registry::AdmissionRequest& request) const {
    return request.resource->group != kGatewayGroup &&
           !has_builtin_class(store_, networkingv1::Ingress(*request.old)) &&
           has_builtin_class(store_, networkingv1::Ingress(*request.object));
  }

  const Clock& clock_;
  const store::Store& store_;
  // A creationTimestamp has whole seconds, so it does not order the claims within one.
  WallTime second_;
  HostOwners this_second_;
  // After a conflict, all claims of that second get exact times. The first claim may not count, if
  // its object is refused, deleted or of another class.
  bool is_contested_ = false;
};

}  // namespace

std::shared_ptr<registry::AdmissionPlugin> make_host_claim_plugin(const Clock& clock,
                                                                  const store::Store& store) {
  return std::make_shared<HostClaimPlugin>(clock, store);
}

}  // namespace skiff::ingress
