// Single-stack and dual-stack CIDR lists.
#include "skiff/lib/linux/ranges.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"

namespace skiff::netlink {

Result<Ranges> Ranges::parse(std::string_view text) {
  Ranges out;
  for (const std::string_view part : split(text, ',')) {
    SKIFF_TRY(const Prefix range, Prefix::parse(part));
    if (out.of(range.address.v6) != nullptr) {
      return Error{Code::invalid, "dual-stack requires one IPv4 and one IPv6 range, not " +
                                      out.to_string() + " and " + range.to_string()};
    }
    out.list.push_back(range);
  }
  return out;
}

const Prefix* Ranges::of(bool v6) const noexcept {
  const auto found =
      std::ranges::find_if(list, [&](const Prefix& p) { return p.address.v6 == v6; });
  return found == list.end() ? nullptr : &*found;
}

bool Ranges::contains(const IpAddress& address) const noexcept {
  return std::ranges::any_of(list, [&](const Prefix& p) { return p.contains(address); });
}

std::string Ranges::to_string() const {
  std::string out;
  for (const Prefix& p : list) out += (out.empty() ? "" : ",") + p.to_string();
  return out;
}

IpAddress nth_address(const Prefix& range, std::uint64_t n) noexcept {
  IpAddress out = network_of(range).address;
  std::uint64_t carry = n;
  for (std::size_t i = out.view().size(); i-- > 0 && carry != 0;) {
    carry += out.bytes[i];
    out.bytes[i] = static_cast<std::uint8_t>(carry);
    carry >>= 8U;
  }
  return out;
}

}  // namespace skiff::netlink
