#include "network/ip_address_plan.hpp"

#include <algorithm>

#include "skiff/lib/base/ip_address.hpp"

namespace skiff::controllers {
namespace {

// No range provides its first address, and no IPv4 range its broadcast address.
bool provides(ServiceCIDR range, const IpAddress& address) {
  return std::ranges::any_of(range.spec().cidrs(), [&](std::string_view cidr) {
    const auto prefix = Prefix::parse(cidr);
    return prefix && prefix->contains(address) && address != prefix->address &&
           (address.v6 || prefix->contains(IpAddress::v4(address.v4_value() + 1)));
  });
}

bool is_allocated_by_api_server(IPAddress address) {
  return address.labels()[kAddressManagedBy] == kAddressManager;
}

}  // namespace

std::vector<std::string> cluster_ips(corev1::Service service) {
  if (service.spec().type() == corev1::ServiceType::kExternalName) return {};
  std::vector<std::string> out = api::to_vector(service.spec().cluster_ips());
  std::erase(out, "None");
  return out;
}

Document<IPAddress> make_ip_address(const std::string& address, corev1::Service service) {
  Document<IPAddress> out;
  const auto labels = out.edit().metadata().set_name(address).labels();
  labels.set(kAddressFamily, family_of(address));
  labels.set(kAddressManagedBy, kAddressManager);
  const auto parent = out.edit().spec().parent_ref();
  parent.set_group("")
      .set_resource("services")
      .set_namespace(service.ns())
      .set_name(service.name());
  return out;
}

api::NamespacedName service_of(IPAddress address) {
  const auto parent = address.spec().parent_ref();
  if (!is_allocated_by_api_server(address) || parent.resource() != "services") return {};
  return {parent.namespace_(), parent.name()};
}

bool can_delete(ServiceCIDR range, std::span<const Ptr<ServiceCIDR>> ranges,
                std::span<const Ptr<IPAddress>> addresses) {
  return std::ranges::none_of(addresses, [&](const Ptr<IPAddress>& object) {
    const auto address = IpAddress::parse(object->name());
    const auto takes_over = [&](const Ptr<ServiceCIDR>& other) {
      return other->uid() != range.uid() && provides(*other, *address);
    };
    return address && is_allocated_by_api_server(*object) && provides(range, *address) &&
           std::ranges::none_of(ranges, takes_over);
  });
}

}  // namespace skiff::controllers
