#include "network/ip_address_plan.hpp"

#include <algorithm>

#include "network/endpoint_plan.hpp"
#include "skiff/linux/netlink.hpp"

namespace skiff::controllers {
namespace {

using netlink::IpAddress;
using netlink::Prefix;

bool covers(const api::Object& range, std::string_view address) {
  return std::ranges::any_of(range["spec"]["cidrs"].items(), [&](const Value& cidr) {
    return range_contains(cidr.as_string(), address);
  });
}

}  // namespace

std::vector<std::string> cluster_ips(const Value& service) {
  std::vector<std::string> out;
  if (service["spec"]["type"].as_string() == "ExternalName") return out;
  for (const Value& ip : service["spec"]["clusterIPs"].items()) {
    if (ip.as_string() != "None") out.push_back(ip.as_string());
  }
  return out;
}

Value address_document(const std::string& address, const api::Object& service) {
  Value meta = Value::object({{"name", address}});
  meta.set("labels", Value::object({{kAddressFamily, family_of(address)},
                                    {kAddressManagedBy, kAddressManager}}));
  Value parent = Value::object({{"group", ""},
                                {"resource", "services"},
                                {"namespace", service.ns()},
                                {"name", service.name()}});
  Value out = Value::object({{"apiVersion", "networking.k8s.io/v1"}, {"kind", "IPAddress"}});
  out.set("metadata", std::move(meta));
  out.set("spec", Value::object({{"parentRef", std::move(parent)}}));
  return out;
}

api::NamespacedName service_of(const api::Object& address) {
  const Value& parent = address["spec"]["parentRef"];
  const bool ours = address.labels()[kAddressManagedBy].as_string() == kAddressManager &&
                    parent["resource"].as_string() == "services";
  if (!ours) return {};
  return {parent["namespace"].as_string(), parent["name"].as_string()};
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

bool can_delete(const api::Object& range, std::span<const ObjectPtr> ranges,
                std::span<const ObjectPtr> addresses) {
  std::vector<ObjectPtr> others;
  for (const ObjectPtr& r : ranges) {
    if (r->uid() != range.uid()) others.push_back(r);
  }
  const auto covered_whole = [&](const Value& cidr) {
    return std::ranges::any_of(others, [&](const ObjectPtr& other) {
      return std::ranges::any_of((*other)["spec"]["cidrs"].items(), [&](const Value& outer) {
        return range_contains_range(outer.as_string(), cidr.as_string());
      });
    });
  };
  if (std::ranges::all_of(range["spec"]["cidrs"].items(), covered_whole)) return true;
  return std::ranges::none_of(addresses, [&](const ObjectPtr& address) {
    const bool ours = address->labels()[kAddressManagedBy].as_string() == kAddressManager;
    return ours && covers(range, address->name()) &&
           std::ranges::none_of(
               others, [&](const ObjectPtr& other) { return covers(*other, address->name()); });
  });
}

}  // namespace skiff::controllers
