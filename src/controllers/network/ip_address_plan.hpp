// The pure part of the ServiceCIDR and IPAddress controllers (KEP-1880).
#pragma once

#include <span>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

inline constexpr const char* kAddressFamily = "ipaddress.kubernetes.io/ip-family";
inline constexpr const char* kAddressManagedBy = "ipaddress.kubernetes.io/managed-by";
inline constexpr const char* kAddressManager = "ipallocator.k8s.io";

// The addresses that a Service holds.
std::vector<std::string> cluster_ips(const Value& service);
// Builds the IPAddress object for a Service's address.
Value address_document(const std::string& address, const api::Object& service);
// Returns the Service that owns an IPAddress; empty if its owner is not a Service.
api::NamespacedName service_of(const api::Object& address);

bool range_contains(std::string_view cidr, std::string_view address);
bool range_contains_range(std::string_view outer, std::string_view inner);

// Returns true if `range` can be deleted: other ServiceCIDRs cover all of it, or all its allocated
// addresses.
bool can_delete(const api::Object& range, std::span<const ObjectPtr> ranges,
                std::span<const ObjectPtr> addresses);

}  // namespace skiff::controllers
