// The IPAddress controller: keeps exactly one IPAddress object per Service IP. The registry
// allocates the addresses when the Service is written.
#include "controller.hpp"
#include "network/ip_address_plan.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kAddressesByService = "address-service";

class IpAddressController final : public LoopController {
 public:
  explicit IpAddressController(Context context) : LoopController(context, "service-ip-address") {
    addresses_.add_index(kAddressesByService, [](IPAddress address) {
      return std::vector{service_of(address).to_string()};
    });
    watches<IPAddress>(service_of);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto service = services_.get(key);
    std::vector<std::string> desired = cluster_ips(*service);
    std::vector<Write> writes;
    for (const auto& known : addresses_.by_index(kAddressesByService, key.to_string())) {
      const auto it = std::find(desired.begin(), desired.end(), known->name());
      if (it != desired.end()) {
        desired.erase(it);
        continue;
      }
      writes.push_back(delete_write(addresses_.ref(), *known));
      outcome.removed(addresses_.untyped(), *known.object());
    }
    for (const std::string& address : desired) {
      writes.push_back(create_write(addresses_.ref(), make_ip_address(address, *service)));
    }
    if (writes.empty()) co_return outcome;
    std::vector<Write::Type> types;
    for (const Write& w : writes) types.push_back(w.type);
    const auto results = co_await context_.client->batch(std::move(writes));
    for (std::size_t i = 0; i < results.size(); ++i) {
      const bool create = types[i] == Write::Type::create;
      if (results[i] && create) outcome.wrote(addresses_.untyped(), **results[i]);
      const bool settled = results[i] || (!create && results[i].error().code == Code::not_found);
      if (!settled) outcome.retry = results[i].error();
    }
    co_return outcome;
  }

 private:
  CachedResource<corev1::Service> services_ =
      reconciles<corev1::Service>(when::changed(cluster_ips));
  CachedResource<IPAddress> addresses_ = resource<IPAddress>();
};

}  // namespace

std::unique_ptr<Controller> make_ip_address_controller(Context context,
                                                       const Options& /*options*/) {
  return std::make_unique<IpAddressController>(context);
}

}  // namespace skiff::controllers
