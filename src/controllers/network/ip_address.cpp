// The IPAddress controller: keeps exactly one IPAddress object per Service IP. The registry
// allocates the addresses when the Service is written.
#include "controller.hpp"
#include "network/ip_address_plan.hpp"
#include "network/network.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kAddressesByService = "address-service";

class IpAddressController final : public LoopController {
 public:
  explicit IpAddressController(Context context)
      : LoopController(context),
        services_(informer(resources::kServices)),
        addresses_(informer(kIpAddresses)) {
    addresses_.add_index(kAddressesByService, [](const api::Object& address) {
      return std::vector<std::string>{service_of(address).to_string()};
    });
  }

  std::string_view name() const override { return "service-ip-address"; }

  void watch(WorkQueue& queue) override {
    services_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const bool same =
          previous && current && cluster_ips(previous->root()) == cluster_ips(current->root());
      if (!same) queue.add((current ? current : previous)->key());
    });
    addresses_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const NamespacedName service = service_of(current ? *current : *previous);
      if (!service.name.empty()) queue.add(service);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr service = services_.get(key);
    std::vector<std::string> desired;
    if (service) desired = cluster_ips(service->root());
    std::vector<Write> writes;
    for (const ObjectPtr& known : addresses_.by_index(kAddressesByService, key.to_string())) {
      const auto it = std::find(desired.begin(), desired.end(), known->name());
      if (it != desired.end()) {
        desired.erase(it);
        continue;
      }
      Write write;
      write.type = Write::Type::remove;
      write.ref = kIpAddresses.at("", known->name());
      write.delete_options.uid = known->uid();
      writes.push_back(std::move(write));
      outcome.removed(addresses_, *known);
    }
    for (const std::string& address : desired) {
      Write write;
      write.ref = kIpAddresses;
      write.object = address_document(address, *service);
      writes.push_back(std::move(write));
    }
    if (writes.empty()) co_return outcome;
    std::vector<Write::Type> types;
    for (const Write& w : writes) types.push_back(w.type);
    const auto done = co_await context_.client->batch(std::move(writes));
    for (std::size_t i = 0; i < done.size(); ++i) {
      const bool create = types[i] == Write::Type::create;
      if (done[i] && create) outcome.wrote(addresses_, **done[i]);
      const bool settled = done[i] || (!create && done[i].error().code == Code::not_found);
      if (!settled) outcome.retry = done[i].error();
    }
    co_return outcome;
  }

 private:
  Informer& services_;
  Informer& addresses_;
};

}  // namespace

std::unique_ptr<Controller> make_service_address(Context context, const Options& /*options*/) {
  return std::make_unique<IpAddressController>(context);
}

}  // namespace skiff::controllers
