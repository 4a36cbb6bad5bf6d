// Maintains the Service kube-system/kube-dns, through which pods reach their node's DNS server.
// Every node holds the Service's addresses locally, so the single endpoint per family is that same
// address and does not change with the set of nodes.
//
// If the Service has a selector, it belongs to a user's own DNS server and is left alone.
#include <sstream>

#include "controller.hpp"
#include "network/endpoint_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNamespace = "kube-system";
constexpr const char* kName = "kube-dns";
constexpr const char* kDnsFieldManager = "cluster-dns-controller.skiff";

Value port_of(const char* name, const char* protocol) {
  return Value::object({{"name", name}, {"port", 53}, {"protocol", protocol}});
}

Value list_of(const std::vector<std::string>& texts) {
  Value out = Value::array();
  for (const std::string& text : texts) out.push_back(text);
  return out;
}

// Returns the Service's address fields. A cluster can become dual-stack later.
Value addresses_spec(const std::vector<std::string>& addresses) {
  Value spec = Value::object({{"clusterIP", addresses.front()}});
  if (addresses.size() == 1) return spec;
  Value families = Value::array();
  for (const std::string& a : addresses) families.push_back(family_of(a));
  spec.set("clusterIPs", list_of(addresses));
  spec.set("ipFamilies", std::move(families));
  spec.set("ipFamilyPolicy", "PreferDualStack");
  return spec;
}

Value service_document(const std::vector<std::string>& addresses) {
  Value meta = Value::object({{"name", kName}, {"namespace", kNamespace}});
  meta.set("labels", Value::object({{"k8s-app", kName},
                                    {"kubernetes.io/cluster-service", "true"},
                                    {"kubernetes.io/name", "CoreDNS"}}));
  Value spec = addresses_spec(addresses);
  spec.set("ports", Value::array({port_of("dns", "UDP"), port_of("dns-tcp", "TCP")}));
  return Value::object({{"apiVersion", "v1"},
                        {"kind", "Service"},
                        {"metadata", std::move(meta)},
                        {"spec", std::move(spec)}});
}

// The first address's slice is called as the Service is.
std::string slice_name(const api::Object& service, const std::string& address) {
  const bool first = service["spec"]["clusterIP"].as_string() == address;
  return first ? kName : family_of(address) == "IPv6" ? "kube-dns-ipv6" : "kube-dns-ipv4";
}

Value slice_document(const api::Object& service, const std::string& address) {
  Value owner = Value::object({{"apiVersion", "v1"},
                               {"kind", "Service"},
                               {"name", service.name()},
                               {"uid", service.uid()},
                               {"controller", true}});
  Value meta = Value::object({{"name", slice_name(service, address)}, {"namespace", kNamespace}});
  meta.set("labels", Value::object({{kServiceName, kName}, {kManagedBy, kDnsFieldManager}}));
  meta.set("ownerReferences", Value::array({std::move(owner)}));
  Value endpoint = Value::object(
      {{"addresses", Value::array({address})}, {"conditions", Value::object({{"ready", true}})}});
  Value slice = Value::object({{"apiVersion", "discovery.k8s.io/v1"}, {"kind", "EndpointSlice"}});
  slice.set("metadata", std::move(meta));
  slice.set("addressType", family_of(address));
  slice.set("endpoints", Value::array({std::move(endpoint)}));
  slice.set("ports", Value::array({port_of("dns", "UDP"), port_of("dns-tcp", "TCP")}));
  return slice;
}

class ClusterDnsController final : public LoopController {
 public:
  ClusterDnsController(Context context, std::vector<std::string> addresses)
      : LoopController(context),
        addresses_(std::move(addresses)),
        services_(informer(resources::kServices)),
        slices_(informer(resources::kEndpointSlices)) {}

  std::string_view name() const override { return "cluster-dns"; }

  void watch(WorkQueue& queue) override {
    const auto enqueue = [&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& object = current ? *current : *previous;
      if (object.ns() == kNamespace && object.name().starts_with(kName)) {
        queue.add({kNamespace, kName});
      }
    };
    services_.add_handler(enqueue);
    slices_.add_handler(enqueue);
    queue.add({kNamespace, kName});
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr service = services_.get(key);
    if (!service) {
      Value document = service_document(addresses_);
      const Ref at = resources::kServices.in(key.ns);
      const Result<ObjectPtr> created = co_await create(at, std::move(document));
      if (!created) co_return created.error();
      outcome.wrote(services_, **created);
      co_return outcome;
    }
    const bool ours = (*service)["spec"]["selector"].empty() &&
                      (*service)["spec"]["clusterIP"].as_string() == addresses_.front();
    if (!ours || service->deleting()) co_return outcome;
    if ((*service)["spec"]["clusterIPs"] != list_of(addresses_)) {
      Value changed = service->root();
      const Value spec = addresses_spec(addresses_);
      for (const api::Member& m : spec.members()) changed.member("spec").set(m.name, m.value);
      if (addresses_.size() == 1) changed.member("spec").set("ipFamilyPolicy", "SingleStack");
      const Ref at = resources::kServices.at(key.ns, key.name);
      const Result<ObjectPtr> written = co_await update(at, std::move(changed));
      if (!written) co_return written.error();
      outcome.wrote(services_, **written);
      co_return outcome;
    }
    for (const std::string& address : addresses_) {
      if (slices_.get(key.ns, slice_name(*service, address))) continue;
      Value document = slice_document(*service, address);
      const Ref at = resources::kEndpointSlices.in(key.ns);
      const Result<ObjectPtr> created = co_await create(at, std::move(document));
      if (!created) co_return created.error();
      outcome.wrote(slices_, **created);
    }
    co_return outcome;
  }

 private:
  std::vector<std::string> addresses_;
  Informer& services_;
  Informer& slices_;
};

}  // namespace

std::unique_ptr<Controller> make_cluster_dns(Context context, const Options& options) {
  std::vector<std::string> addresses;
  std::istringstream list(options.cluster_dns);
  for (std::string text; std::getline(list, text, ',');) addresses.push_back(text);
  if (addresses.empty()) return nullptr;
  return std::make_unique<ClusterDnsController>(context, std::move(addresses));
}

}  // namespace skiff::controllers
