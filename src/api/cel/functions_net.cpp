// Kubernetes' CEL libraries for quantities, URLs, IP addresses and versions.

#include "cel/functions.hpp"
#include "formats/openapi.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

// Quantities

Result<Quantity> as_quantity(const Data& d) {
  const Opaque* t = opaque_of(d, Opaque::Kind::quantity);
  if (!t) return no_overload();
  return Quantity::parse(t->text);
}
Data make_quantity(const Quantity& q) {
  return make_opaque({Opaque::Kind::quantity, q.to_string(), {}});
}

Result<Data> quantity(EvalContext&, const std::string& s) {
  SKIFF_TRY(const Quantity q, Quantity::parse(s));
  return make_quantity(q);
}

Result<Data> is_quantity(EvalContext&, const std::string& s) {
  return Data(Quantity::parse(s).has_value());
}

Result<Data> sign(EvalContext&, Arguments a) {
  SKIFF_TRY(const Quantity q, as_quantity(a[0]));
  return Data(std::int64_t{q.zero() ? 0 : q.negative() ? -1 : 1});
}

Result<Data> is_integer(EvalContext&, Arguments a) {
  SKIFF_TRY(const Quantity q, as_quantity(a[0]));
  return Data(Quantity::of(q.value()) == q);
}

Result<Data> as_integer(EvalContext&, Arguments a) {
  SKIFF_TRY(const Quantity q, as_quantity(a[0]));
  if (!(Quantity::of(q.value()) == q)) return evaluation_error("cannot convert value to integer");
  return Data(q.value());
}

Result<Data> as_float(EvalContext&, Arguments a) {
  SKIFF_TRY(const Quantity q, as_quantity(a[0]));
  return Data(q.as_double());
}

template <bool minus>
Result<Data> add_or_subtract(EvalContext&, Arguments a) {
  SKIFF_TRY(const Quantity x, as_quantity(a[0]));
  if (const auto* i = a[1].get<std::int64_t>()) {
    return make_quantity(minus ? x - Quantity::of(*i) : x + Quantity::of(*i));
  }
  SKIFF_TRY(const Quantity y, as_quantity(a[1]));
  return make_quantity(minus ? x - y : x + y);
}

// Versions (semver 2.0)

struct Version {
  std::int64_t numbers[3] = {0, 0, 0};
  std::vector<std::string> prerelease;  // "rc.1" as its parts; empty: a release
};

std::optional<Version> parse_version(std::string_view text) {
  Version out;
  text = text.substr(0, text.find('+'));
  const auto dash = text.find('-');
  std::string_view core = text.substr(0, dash);
  if (std::ranges::count(core, '.') != 2) return std::nullopt;
  for (std::int64_t& number : out.numbers) {
    const std::string_view digits = next_token(core, '.');
    number = parse_integer(digits).value_or(-1);
    if (number < 0 || (digits.size() > 1 && digits[0] == '0')) return std::nullopt;
  }
  if (dash == std::string_view::npos) return out;
  for (const std::string_view part : skiff::split(text.substr(dash + 1), '.')) {
    if (part.empty()) return std::nullopt;
    out.prerelease.emplace_back(part);
  }
  return out;
}

int compare_prereleases(const std::vector<std::string>& a, const std::vector<std::string>& b) {
  if (a.empty() || b.empty()) return a.empty() == b.empty() ? 0 : a.empty() ? 1 : -1;
  for (std::size_t i = 0; i < a.size() && i < b.size(); ++i) {
    const bool x = a[i].find_first_not_of("0123456789") == std::string::npos;
    const bool y = b[i].find_first_not_of("0123456789") == std::string::npos;
    if (x != y) return x ? -1 : 1;
    if (x && a[i].size() != b[i].size()) return a[i].size() < b[i].size() ? -1 : 1;
    if (const int c = a[i].compare(b[i]); c != 0) return c < 0 ? -1 : 1;
  }
  return a.size() == b.size() ? 0 : a.size() < b.size() ? -1 : 1;
}

int compare_versions(const Version& a, const Version& b) {
  for (int i = 0; i < 3; ++i) {
    if (a.numbers[i] != b.numbers[i]) return a.numbers[i] < b.numbers[i] ? -1 : 1;
  }
  return compare_prereleases(a.prerelease, b.prerelease);
}

// Normalizes a version: "v1.02" becomes 1.2.0.
std::string normalized(std::string_view text) {
  if (text.starts_with('v')) text.remove_prefix(1);
  const std::size_t end = std::min(text.find_first_of("-+"), text.size());
  std::string out;
  std::string_view numbers = text.substr(0, end);
  for (int i = 0; i < 3 || !numbers.empty(); ++i) {
    std::string_view part = next_token(numbers, '.');
    while (part.size() > 1 && part.front() == '0') part.remove_prefix(1);
    if (i > 0) out += '.';
    out += part.empty() && i > 0 ? "0" : part;
  }
  return out + std::string(text.substr(end));
}

// The text to read as a version: the first argument, normalized if the second is true.
Result<std::string> version_text(Arguments a) {
  const auto* s = a[0].get<std::string>();
  const bool* normalize = a.size() > 1 ? a[1].get<bool>() : nullptr;
  if (!s || (a.size() > 1 && !normalize)) return no_overload();
  return normalize && *normalize ? normalized(*s) : *s;
}

// Can fail for a semver value too: validation does not limit the numbers in a device's version.
Result<Version> checked_version(const std::string& text) {
  auto version = parse_version(text);
  if (!version) return evaluation_error("invalid semantic version \"" + text + "\"");
  return std::move(*version);
}

Result<Data> semver(EvalContext&, Arguments a) {
  SKIFF_TRY(std::string text, version_text(a));
  SKIFF_CHECK(checked_version(text));
  return make_opaque({Opaque::Kind::semver, std::move(text), {}});
}

Result<Data> is_semver(EvalContext&, Arguments a) {
  SKIFF_TRY(const std::string text, version_text(a));
  return Data(parse_version(text).has_value());
}

template <int index>
Result<Data> version_number(EvalContext&, OpaqueOf<Opaque::Kind::semver> t) {
  SKIFF_TRY(const Version version, checked_version(t->text));
  return Data(version.numbers[index]);
}

// The comparison methods accept both quantities and versions.
Result<int> order_of(const Data& a, const Data& b) {
  const Opaque* x = opaque_of(a, Opaque::Kind::semver);
  const Opaque* y = opaque_of(b, Opaque::Kind::semver);
  if (x && y) {
    SKIFF_TRY(const Version left, checked_version(x->text));
    SKIFF_TRY(const Version right, checked_version(y->text));
    return compare_versions(left, right);
  }
  SKIFF_TRY(const Quantity p, as_quantity(a));
  SKIFF_TRY(const Quantity q, as_quantity(b));
  return p < q ? -1 : q < p ? 1 : 0;
}
Result<Data> compare_to(EvalContext&, Arguments a) {
  SKIFF_TRY(const int order, order_of(a[0], a[1]));
  return Data(std::int64_t{order});
}
Result<Data> is_less_than(EvalContext&, Arguments a) {
  SKIFF_TRY(const int order, order_of(a[0], a[1]));
  return Data(order < 0);
}
Result<Data> is_greater_than(EvalContext&, Arguments a) {
  SKIFF_TRY(const int order, order_of(a[0], a[1]));
  return Data(order > 0);
}

// Addresses

// As upstream, these two reject IPv4-mapped IPv6 addresses.
std::optional<IpAddress> parse_address(const std::string& text) {
  const Result<IpAddress> address = IpAddress::parse(text);
  return address && !address->v4_mapped() ? std::optional(*address) : std::nullopt;
}

std::optional<Prefix> parse_cidr(const std::string& text) {
  const Result<Prefix> prefix = Prefix::parse(text);
  return prefix && !prefix->address.v4_mapped() ? std::optional(*prefix) : std::nullopt;
}

Result<Data> ip(EvalContext&, Arguments a) {
  if (const Opaque* range = opaque_of(a[0], Opaque::Kind::cidr)) {
    return make_opaque({Opaque::Kind::ip, range->text.substr(0, range->text.find('/')), {}});
  }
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
  if (in("224.0.0.0/24") || in("ff02::/16")) return AddressScope::link_multicast;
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
  if (!parse_cidr(s))
    return evaluation_error("network address parse error during conversion from string: " + s);
  return make_opaque({Opaque::Kind::cidr, s, {}});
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

// URLs

std::optional<Opaque> parse_url(const std::string& text) {
  if (!has_openapi_format("uri", text)) return std::nullopt;
  Opaque out{Opaque::Kind::url, text, {}};
  std::string_view rest = text;
  const auto colon = rest.find("://");
  if (colon != std::string_view::npos) {
    out.parts["scheme"] = rest.substr(0, colon);
    rest.remove_prefix(colon + 3);
    const auto end = rest.find_first_of("/?#");
    std::string_view host = rest.substr(0, end);
    rest = end == std::string_view::npos ? std::string_view() : rest.substr(end);
    host.remove_prefix(host.rfind('@') == std::string_view::npos ? 0 : host.rfind('@') + 1);
    out.parts["host"] = host;
    const auto port = host.find(':', host.starts_with('[') ? host.find(']') : 0);
    std::string_view name = host.substr(0, port);
    if (name.starts_with('[') && name.ends_with(']')) name = name.substr(1, name.size() - 2);
    out.parts["hostname"] = name;
    if (port != std::string_view::npos) out.parts["port"] = host.substr(port + 1);
  }
  rest = rest.substr(0, rest.find('#'));
  const auto question_mark = rest.find('?');
  out.parts["path"] = rest.substr(0, question_mark);
  if (question_mark != std::string_view::npos) out.parts["query"] = rest.substr(question_mark + 1);
  return out;
}

Result<Data> url(EvalContext&, const std::string& s) {
  auto parsed = parse_url(s);
  if (!parsed) return evaluation_error("URL parse error during conversion from string: " + s);
  return make_opaque(std::move(*parsed));
}

Result<Data> is_url(EvalContext&, const std::string& s) { return Data(parse_url(s).has_value()); }

template <const char* part>
Result<Data> url_part(EvalContext&, OpaqueOf<Opaque::Kind::url> t) {
  const auto at = t->parts.find(part);
  return Data(at == t->parts.end() ? std::string() : at->second);
}
constexpr char kScheme[] = "scheme";
constexpr char kHost[] = "host";
constexpr char kHostname[] = "hostname";
constexpr char kPort[] = "port";
constexpr char kUrlPath[] = "path";

// Returns a map of lists, because a name may be repeated.
Result<Data> url_query(EvalContext&, OpaqueOf<Opaque::Kind::url> t) {
  const auto at = t->parts.find("query");
  std::map<std::string, std::vector<Data>> found;
  std::string_view rest = at == t->parts.end() ? std::string_view() : at->second;
  while (!rest.empty()) {
    WorkMeter::charge(4 * WorkMeter::kPerCostUnit);
    std::string_view value = next_token(rest, '&');
    const std::string name(next_token(value, '='));
    found[name].emplace_back(std::string(value));
  }
  std::vector<Entry> entries;
  for (auto& [name, values] : found) entries.push_back({Data(name), make_list(std::move(values))});
  return make_map(std::move(entries));
}

constexpr FunctionEntry kNetTable[] = {
    {"quantity", typed<quantity>, "(string) quantity"},
    {"isQuantity", typed<is_quantity>, "(string) bool"},
    {"sign", sign, "quantity.() int"},
    {"isInteger", is_integer, "quantity.() bool"},
    {"asInteger", as_integer, "quantity.() int"},
    {"asApproximateFloat", as_float, "quantity.() double"},
    {"add", add_or_subtract<false>, "quantity.(quantity) quantity;quantity.(int) quantity"},
    {"sub", add_or_subtract<true>, "quantity.(quantity) quantity;quantity.(int) quantity"},
    {"compareTo", compare_to, "T.(T) int", "quantity semver"},
    {"isLessThan", is_less_than, "T.(T) bool", "quantity semver"},
    {"isGreaterThan", is_greater_than, "T.(T) bool", "quantity semver"},
    {"semver", semver, "(string) semver;(string, bool) semver"},
    {"isSemver", is_semver, "(string) bool;(string, bool) bool"},
    {"major", typed<version_number<0>>, "semver.() int"},
    {"minor", typed<version_number<1>>, "semver.() int"},
    {"patch", typed<version_number<2>>, "semver.() int"},
    {"ip", ip, "(string) ip;cidr.() ip"},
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
    {"url", typed<url>, "(string) url"},
    {"isURL", typed<is_url>, "(string) bool"},
    {"getScheme", typed<url_part<kScheme>>, "url.() string"},
    {"getHost", typed<url_part<kHost>>, "url.() string"},
    {"getHostname", typed<url_part<kHostname>>, "url.() string"},
    {"getPort", typed<url_part<kPort>>, "url.() string"},
    {"getEscapedPath", typed<url_part<kUrlPath>>, "url.() string"},
    {"getQuery", typed<url_query>, "url.() map(string, list(string))"},
};

}  // namespace

std::span<const FunctionEntry> net_functions() { return kNetTable; }

}  // namespace skiff::api::cel
