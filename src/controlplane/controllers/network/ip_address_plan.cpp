#include "network/ip_address_plan.hpp"

#include <algorithm>

#include "network/endpoint_plan.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::controllers {
namespace {

using netlink::IpAddress;
using netlink::Prefix;

bool covers(ServiceCIDR range, std::string_view address) {
  return std::ranges::any_of(
      range.spec().cidrs(), [&](const std::string& cidr) { return range_contains(cidr, address); });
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

bool range_contains(std::string_view cidr, std::string_view address) {
  const auto range = Prefix::parse(cidr);
  const auto parsed = IpAddress::parse(address);
  return range && parsed && range->contains(*parsed);
}

bool range_contains_range(std::string_view outer, std::string_view inner) {
  const auto a = Prefix::parse(outer);
  const auto b = Prefix::parse(inner);
  return a && b && b->length >= a->length && a->contains(b->address);
}

bool can_delete(ServiceCIDR range, std::span<const Ptr<ServiceCIDR>> ranges,
                std::span<const Ptr<IPAddress>> addresses) {
  std::vector<std::string_view> other_cidrs;
  for (const Ptr<ServiceCIDR>& other : ranges) {
    if (other->uid() == range.uid()) continue;
    for (const std::string& cidr : other->spec().cidrs()) other_cidrs.push_back(cidr);
  }
  const auto is_covered = [&](const std::string& cidr) {
    return std::ranges::any_of(other_cidrs,
                               [&](auto outer) { return range_contains_range(outer, cidr); });
  };
  if (std::ranges::all_of(range.spec().cidrs(), is_covered)) return true;
  return std::ranges::none_of(addresses, [&](const Ptr<IPAddress>& address) {
    return is_allocated_by_api_server(*address) && covers(range, address->name()) &&
           std::ranges::none_of(other_cidrs,
                                [&](auto cidr) { return range_contains(cidr, address->name()); });
  });
}

}  // namespace skiff::controllers
