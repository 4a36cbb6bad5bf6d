// Matches a certificate's alternative names with a host, and with name constraints (RFC 5280
// section 4.2.1.10). OpenSSL's functions differ from Go's on wildcards, subdomains, common names
// and the types of name that count. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace skiff::pki {

struct GeneralName {
  enum class Type : std::uint8_t { dns, ip, email, uri };
  Type type;
  std::string value;  // an IP address is binary, and in a constraint is followed by its mask
};
using GeneralNames = std::vector<GeneralName>;

struct NameConstraints {
  GeneralNames permitted, excluded;
  bool allow(const GeneralName& name) const;
};

// The other functions require valid names and constraints.
bool is_valid_name(const GeneralName& name);
bool is_valid_constraint(const GeneralName& constraint);

bool has_host(const GeneralNames& names, std::string_view host);
// The first few DNS names and IP addresses, for an error message; "" if there are none.
std::string describe_hosts(const GeneralNames& names);

}  // namespace skiff::pki
