// Kubernetes' CEL libraries for quantities and semantic versions, which share their comparisons.
#include <cmath>

#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using QuantityValue = OpaqueOf<Opaque::Kind::quantity>;
constexpr std::string_view kDecimalDigits = "0123456789";

// Upstream holds a quantity as an integer times a power of ten if its text is short enough, and
// then keeps the text's decimal places. Only such a quantity without decimal places is an integer:
// 1k and 1Gi are, but 1.0, 1000m and 1.5Gi are not.
std::optional<int> scale_of_text(std::string_view text) {
  constexpr int kMaxDigits = 18, kMaxBinaryDigits = 14, kMinScale = -9;
  text.remove_prefix(std::min(text.find_first_not_of("+-0"), text.size()));
  std::string_view fraction = text.substr(0, text.find_first_not_of("0123456789."));
  const std::string_view suffix = text.substr(fraction.size());
  const int whole = std::max(static_cast<int>(next_token(fraction, '.').size()), 1);
  const int places = static_cast<int>(fraction.size());
  if (suffix.ends_with('i')) {
    const auto powers = static_cast<int>(std::string_view("KMGTPE").find(suffix[0])) + 1;
    return places == 0 && whole + 3 * powers <= kMaxBinaryDigits ? std::optional(0) : std::nullopt;
  }
  std::int64_t exponent = suffix.size() > 1 ? parse_signed(suffix.substr(1)).value_or(0) : 0;
  if (suffix.size() == 1)
    exponent = 3 * static_cast<int>(std::string_view("num kMGTPE").find(suffix[0])) + kMinScale;
  const std::int64_t scale = std::clamp<std::int64_t>(exponent, -1000, 1000) - places;
  if (whole + places > kMaxDigits || scale < kMinScale) return std::nullopt;
  return static_cast<int>(scale);
}

Data make_quantity(const Quantity& q, std::optional<int> scale) {
  return make_opaque({Opaque::Kind::quantity, q.to_string(), {}, q, scale});
}

Result<Data> quantity(EvalContext&, const std::string& s) { return quantity_of(s); }

Result<Data> is_quantity(EvalContext&, const std::string& s) {
  return Data(Quantity::parse(s).has_value());
}

Result<Data> sign(EvalContext&, QuantityValue value) {
  const Quantity q = value->amount;
  return Data(std::int64_t{q.zero() ? 0 : q.negative() ? -1 : 1});
}

std::optional<std::int64_t> integer_of(const Opaque& value) {
  const Quantity q = value.amount;
  if (value.scale.value_or(-1) < 0 || Quantity::of(q.value()) != q) return std::nullopt;
  return q.value();
}

Result<Data> is_integer(EvalContext&, QuantityValue q) {
  return Data(integer_of(q.value).has_value());
}

Result<Data> as_integer(EvalContext&, QuantityValue q) {
  if (const auto integer = integer_of(q.value)) return Data(*integer);
  return evaluation_error("cannot convert value to integer");
}

// Rounds as upstream does, so 0.3 is 3 * 0.1.
Result<Data> as_float(EvalContext&, QuantityValue q) {
  constexpr int kNanoScale = -9, kMaxScale = 30;
  const double exact = q->amount.as_double();
  const int scale = std::min(q->scale.value_or(kNanoScale), kMaxScale);
  const double power = std::pow(10.0, std::abs(scale));
  return Data(scale < 0 ? std::round(exact * power) * (1 / power)
                        : std::round(exact / power) * power);
}

template <bool minus>
Result<Data> add_or_subtract(EvalContext&, QuantityValue left, const Data& other) {
  const auto* integer = other.get<std::int64_t>();
  const Opaque* right = opaque_of(other, Opaque::Kind::quantity);
  if (!integer && !right) return no_overload();
  const Quantity x = left->amount, y = right ? right->amount : Quantity::of(*integer);
  std::optional<int> scale = right ? right->scale : 0;
  if (scale && left->scale && !x.zero()) scale = std::min(*scale, *left->scale);
  if (!left->scale || (scale && y.zero())) scale = left->scale;
  return make_quantity(minus ? x - y : x + y, scale);
}

// Semantic Versioning 2.0

struct Version {
  std::uint64_t numbers[3] = {0, 0, 0};
  std::vector<std::string_view> prerelease;  // "rc.1" as its parts; empty: a release
};

bool is_numeric(std::string_view part) {
  return part.find_first_not_of(kDecimalDigits) == std::string_view::npos;
}

std::optional<std::uint64_t> version_number_of(std::string_view part) {
  if (part.size() > 1 && part[0] == '0') return std::nullopt;
  return parse_integer<std::uint64_t>(part);
}

bool is_version_identifier(std::string_view part) {
  return !part.empty() && std::ranges::all_of(part, [](unsigned char c) {
    return c < 0x80 && (std::isalnum(c) != 0 || c == '-');
  });
}

std::optional<Version> parse_version(std::string_view text) {
  Version out;
  if (const std::size_t plus = text.find('+'); plus != text.npos) {
    if (!std::ranges::all_of(skiff::split(text.substr(plus + 1), '.'), is_version_identifier) ||
        text.ends_with('+'))
      return std::nullopt;
    text = text.substr(0, plus);
  }
  const auto dash = text.find('-');
  std::string_view core = text.substr(0, dash);
  if (std::ranges::count(core, '.') != 2) return std::nullopt;
  for (std::uint64_t& number : out.numbers) {
    const auto parsed = version_number_of(next_token(core, '.'));
    if (!parsed) return std::nullopt;
    number = *parsed;
  }
  if (dash == text.npos) return out;
  out.prerelease = skiff::split(text.substr(dash + 1), '.');
  for (const std::string_view part : out.prerelease)
    if (!is_version_identifier(part) || (is_numeric(part) && !version_number_of(part)))
      return std::nullopt;
  return out;
}

// Numbers are below words, and a release is above its prereleases.
std::strong_ordering order_of_versions(const Version& a, const Version& b) {
  for (int i = 0; i < 3; ++i)
    if (a.numbers[i] != b.numbers[i]) return a.numbers[i] <=> b.numbers[i];
  const auto &x = a.prerelease, &y = b.prerelease;
  if (x.empty() || y.empty()) return y.size() <=> x.size();
  const auto key = [](std::string_view part) {
    return std::pair(is_numeric(part) ? part.size() : SIZE_MAX, part);
  };
  for (std::size_t i = 0; i < x.size() && i < y.size(); ++i)
    if (x[i] != y[i]) return key(x[i]) <=> key(y[i]);
  return x.size() <=> y.size();
}

// "v1.02" becomes 1.2.0. A short version that has a suffix stays invalid.
std::string normalized(std::string_view text) {
  if (text.starts_with('v')) text.remove_prefix(1);
  const std::ptrdiff_t dots = std::ranges::count(text, '.');
  std::string out;
  for (int i = 0; i < 3; ++i) {
    std::string_view part = i > dots ? "0" : i < 2 ? next_token(text, '.') : text;
    const bool is_long = part.size() > 1;
    if (is_long) part.remove_prefix(std::min(part.find_first_not_of('0'), part.size()));
    if (i > 0) out += '.';
    if (is_long && (part.empty() || !is_digit(part[0]))) out += '0';
    out += part;
  }
  return out;
}

// The text to read as a version: the first argument, normalized if the second is true.
Result<std::string> version_text(Arguments a) {
  const auto* s = a[0].get<std::string>();
  const bool* normalize = a.size() > 1 ? a[1].get<bool>() : nullptr;
  if (!s || (a.size() > 1 && !normalize)) return no_overload();
  return normalize && *normalize ? normalized(*s) : *s;
}

Result<Data> semver(EvalContext&, Arguments a) {
  SKIFF_TRY(const std::string text, version_text(a));
  return semver_of(text);
}

Result<Data> is_semver(EvalContext&, Arguments a) {
  SKIFF_TRY(const std::string text, version_text(a));
  return Data(parse_version(text).has_value());
}

template <int index>
Result<Data> version_number(EvalContext&, OpaqueOf<Opaque::Kind::semver> t) {
  return Data(static_cast<std::int64_t>(parse_version(t->text)->numbers[index]));
}

using AnyOpaque = std::shared_ptr<const Opaque>;

Result<Data> compare_to(EvalContext&, const AnyOpaque& a, const AnyOpaque& b) {
  const auto order = compare_opaque(*a, *b);
  if (!order) return no_overload();
  return Data(std::int64_t{*order});
}

template <int expected>
Result<Data> has_order_of(EvalContext&, const AnyOpaque& a, const AnyOpaque& b) {
  const auto order = compare_opaque(*a, *b);
  if (!order) return no_overload();
  return Data(*order == expected);
}

constexpr FunctionEntry kQuantityTable[] = {
    {"quantity", typed<quantity>, "(string) quantity"},
    {"isQuantity", typed<is_quantity>, "(string) bool"},
    {"sign", typed<sign>, "(quantity) int"},
    {"sign", typed<sign>, "quantity.() int", "", Scope::stored},
    {"isInteger", typed<is_integer>, "quantity.() bool"},
    {"asInteger", typed<as_integer>, "quantity.() int"},
    {"asApproximateFloat", typed<as_float>, "quantity.() double"},
    {"add", typed<add_or_subtract<false>>, "quantity.(T) quantity", "quantity int"},
    {"sub", typed<add_or_subtract<true>>, "quantity.(T) quantity", "quantity int"},
    {"compareTo", typed<compare_to>, "T.(T) int", "quantity semver"},
    {"isLessThan", typed<has_order_of<-1>>, "T.(T) bool", "quantity semver"},
    {"isGreaterThan", typed<has_order_of<1>>, "T.(T) bool", "quantity semver"},
    {"semver", semver, "(string) semver;(string, bool) semver", "", Scope::versions},
    {"isSemver", is_semver, "(string) bool;(string, bool) bool", "", Scope::versions},
    {"major", typed<version_number<0>>, "semver.() int"},
    {"minor", typed<version_number<1>>, "semver.() int"},
    {"patch", typed<version_number<2>>, "semver.() int"},
};

}  // namespace

std::span<const FunctionEntry> quantity_functions() { return kQuantityTable; }

Result<Data> quantity_of(const std::string& text) {
  SKIFF_TRY(const Quantity q, Quantity::parse(text));
  return make_quantity(q, scale_of_text(text));
}

Result<Data> semver_of(const std::string& text) {
  if (!parse_version(text)) return evaluation_error("invalid semantic version \"" + text + "\"");
  return make_opaque({Opaque::Kind::semver, text, {}});
}

std::optional<int> compare_opaque(const Opaque& a, const Opaque& b) {
  const bool versions = a.kind == Opaque::Kind::semver;
  if (a.kind != b.kind || (!versions && a.kind != Opaque::Kind::quantity)) return std::nullopt;
  charge_elements(1);
  charge_text(a.text.size() + b.text.size());
  const std::strong_ordering order =
      versions ? order_of_versions(*parse_version(a.text), *parse_version(b.text))
               : a.amount <=> b.amount;
  return order < 0 ? -1 : order > 0 ? 1 : 0;
}

}  // namespace skiff::api::cel
