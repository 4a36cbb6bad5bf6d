// Kubernetes' CEL libraries for IP addresses and CIDRs.

#include "cel/functions.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

// As upstream, these two reject IPv4-mapped IPv6 addresses.
std::optional<IpAddress> parse_address(const std::string& text) {
  const Result<IpAddress> address = IpAddress::parse(text);
  return address && !address->v4_mapped() ? std::optional(*address) : std::nullopt;
}

std::optional<Prefix> parse_cidr(const std::string& text) {
  if (text.find("/0") < text.size() - 2) return std::nullopt;  // a length with a leading zero
  const Result<Prefix> prefix = Prefix::parse(text);
  return prefix && !prefix->address.v4_mapped() ? std::optional(*prefix) : std::nullopt;
}

Result<Data> address_of(EvalContext&, OpaqueOf<Opaque::Kind::cidr> range) {
  return make_opaque({Opaque::Kind::ip, range->text.substr(0, range->text.find('/')), {}});
}

Result<Data> ip(EvalContext&, Arguments a) {
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  const auto address = parse_address(*s);
  if (!address)
    return evaluation_error("IP Address \"" + *s + "\" parse error during conversion from string");
  return make_opaque({Opaque::Kind::ip, address->to_string(), {}});
}

Result<Data> is_ip(EvalContext&, const std::string& s) {
  return Data(parse_address(s).has_value());
}

Result<Data> is_canonical(EvalContext& context, Arguments a) {
  const auto* s = a[0].get<std::string>();
  if (!s) return no_overload();
  SKIFF_CHECK(ip(context, a));
  return Data(parse_address(*s)->to_string() == *s);
}

Result<Data> family(EvalContext&, OpaqueOf<Opaque::Kind::ip> t) {
  return Data(std::int64_t{parse_address(t->text)->v6 ? 6 : 4});
}

enum class AddressScope : std::uint8_t {
  unspecified,
  loopback,
  link_multicast,
  link_unicast,
  global
};

AddressScope address_scope(const IpAddress& a) {
  const auto in = [&](const char* range) { return parse_cidr(range)->contains(a); };
  if (in("0.0.0.0/32") || in("::/128")) return AddressScope::unspecified;
  if (in("127.0.0.0/8") || in("::1/128")) return AddressScope::loopback;
  if (in("224.0.0.0/24") || (in("ff00::/8") && (a.bytes[1] & 0x0fU) == 2))
    return AddressScope::link_multicast;
  if (in("169.254.0.0/16") || in("fe80::/10")) return AddressScope::link_unicast;
  return AddressScope::global;
}

template <AddressScope expected>
Result<Data> has_scope(EvalContext&, OpaqueOf<Opaque::Kind::ip> t) {
  const IpAddress address = *parse_address(t->text);
  const bool multicast =
      !address.v6 ? (address.bytes[0] & 0xf0U) == 0xe0 : address.bytes[0] == 0xff;
  if (expected == AddressScope::global && (multicast || t->text == "255.255.255.255"))
    return Data(false);
  return Data(address_scope(address) == expected);
}

Result<Data> cidr(EvalContext&, const std::string& s) {
  const auto prefix = parse_cidr(s);
  if (!prefix)
    return evaluation_error("network address parse error during conversion from string: " + s);
  return make_opaque({Opaque::Kind::cidr, prefix->to_string(), {}});
}

Result<Data> is_cidr(EvalContext&, const std::string& s) { return Data(parse_cidr(s).has_value()); }

std::string string_or_opaque_text(const Data& d, Opaque::Kind kind) {
  if (const auto* s = d.get<std::string>()) return *s;
  const Opaque* t = opaque_of(d, kind);
  return t ? t->text : std::string();
}

Result<Data> contains_ip(EvalContext&, Arguments a) {
  const Opaque* range = opaque_of(a[0], Opaque::Kind::cidr);
  const auto address = parse_address(string_or_opaque_text(a[1], Opaque::Kind::ip));
  if (!range || !address) return no_overload();
  return Data(parse_cidr(range->text)->contains(*address));
}

Result<Data> contains_cidr(EvalContext&, Arguments a) {
  const Opaque* range = opaque_of(a[0], Opaque::Kind::cidr);
  const auto inner = parse_cidr(string_or_opaque_text(a[1], Opaque::Kind::cidr));
  if (!range || !inner) return no_overload();
  const auto outer = *parse_cidr(range->text);
  return Data(outer.length <= inner->length && outer.contains(inner->address));
}

Result<Data> prefix_length(EvalContext&, OpaqueOf<Opaque::Kind::cidr> range) {
  return Data(std::int64_t{parse_cidr(range->text)->length});
}

Result<Data> masked(EvalContext&, OpaqueOf<Opaque::Kind::cidr> range) {
  return make_opaque({Opaque::Kind::cidr, network_of(*parse_cidr(range->text)).to_string(), {}});
}

constexpr FunctionEntry kNetTable[] = {
    {"ip", ip, "(string) ip"},
    {"ip", typed<address_of>, "cidr.() ip"},
    {"isIP", typed<is_ip>, "(string) bool"},
    {"ip.isCanonical", is_canonical, "(string) bool"},
    {"family", typed<family>, "ip.() int"},
    {"isUnspecified", typed<has_scope<AddressScope::unspecified>>, "ip.() bool"},
    {"isLoopback", typed<has_scope<AddressScope::loopback>>, "ip.() bool"},
    {"isLinkLocalMulticast", typed<has_scope<AddressScope::link_multicast>>, "ip.() bool"},
    {"isLinkLocalUnicast", typed<has_scope<AddressScope::link_unicast>>, "ip.() bool"},
    {"isGlobalUnicast", typed<has_scope<AddressScope::global>>, "ip.() bool"},
    {"cidr", typed<cidr>, "(string) cidr"},
    {"isCIDR", typed<is_cidr>, "(string) bool"},
    {"containsIP", contains_ip, "cidr.(ip) bool;cidr.(string) bool"},
    {"containsCIDR", contains_cidr, "cidr.(cidr) bool;cidr.(string) bool"},
    {"prefixLength", typed<prefix_length>, "cidr.() int"},
    {"masked", typed<masked>, "cidr.() cidr"},
};

}  // namespace

std::span<const FunctionEntry> net_functions() { return kNetTable; }

}  // namespace skiff::api::cel
