// The IPAddress controller: keeps exactly one IPAddress object per Service IP. The registry
// allocates the addresses when the Service is written.
#include "controller.hpp"
#include "network/ip_address_plan.hpp"
#include "skiff/api/feature_gates.hpp"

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
    const auto present = addresses_.by_index(kAddressesByService, key.to_string());
    for (const auto& known : present) {
      if (std::erase(desired, known->name()) == 0)
        SKIFF_CO_CHECK(co_await addresses_.remove(known, &outcome));
    }
    for (const std::string& address : desired) {
      retry_if_failed(co_await addresses_.create(make_ip_address(address, *service), &outcome),
                      &outcome);
    }
    co_return outcome;
  }

 private:
  CachedResource<corev1::Service> services_ =
      reconciles<corev1::Service>(when::changed(cluster_ips));
  CachedResource<IPAddress> addresses_ = resource<IPAddress>();
};

}  // namespace

std::unique_ptr<Controller> make_ip_address_controller(Context context, const Options&) {
  if (!api::feature_enabled("MultiCIDRServiceAllocator")) return nullptr;
  return std::make_unique<IpAddressController>(context);
}

}  // namespace skiff::controllers
