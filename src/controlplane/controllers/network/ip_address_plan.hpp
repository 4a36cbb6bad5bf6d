// The pure part of the ServiceCIDR and IPAddress controllers (KEP-1880).
#pragma once

#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/networking.hpp"

namespace skiff::controllers {

using api::networkingv1::IPAddress;
using api::networkingv1::ServiceCIDR;

inline constexpr const char* kAddressFamily = "ipaddress.kubernetes.io/ip-family";
inline constexpr const char* kAddressManagedBy = "ipaddress.kubernetes.io/managed-by";
inline constexpr const char* kAddressManager = "ipallocator.k8s.io";

// The addresses that a Service holds.
std::vector<std::string> cluster_ips(corev1::Service service);
// Builds the IPAddress object for a Service's address.
Document<IPAddress> make_ip_address(const std::string& address, corev1::Service service);
// Returns the Service that owns an IPAddress; empty if its owner is not a Service.
api::NamespacedName service_of(IPAddress address);

// Whether other ServiceCIDRs provide all addresses that are allocated from `range`.
bool can_delete(ServiceCIDR range, std::span<const Ptr<ServiceCIDR>> ranges,
                std::span<const Ptr<IPAddress>> addresses);

}  // namespace skiff::controllers
