#include "cel/signatures.hpp"

#include <algorithm>

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

struct Row {
  std::string_view name;
  // "(int, int) int" for functions, "string.(string) bool" for methods, with ";" between. A and B
  // are type parameters; T is each of the listed types in turn.
  std::string_view signatures;
  std::string_view each = "";
};

constexpr std::string_view kOrdered = "bool int uint double string bytes duration timestamp";
constexpr std::string_view kNumbers = "int uint double";

constexpr Row kSignaturesTable[] = {
    // Operators. Numbers of different types may be compared, but not equated.
    {"==", "(A, A) bool"},
    {"!=", "(A, A) bool"},
    {"<", "(T, T) bool", kOrdered},
    {"<=", "(T, T) bool", kOrdered},
    {">", "(T, T) bool", kOrdered},
    {">=", "(T, T) bool", kOrdered},
    {"<", "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {"<=", "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {">", "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {">=", "(int, T) bool;(uint, T) bool;(double, T) bool", kNumbers},
    {"in", "(A, list(A)) bool;(A, map(A, B)) bool"},
    {"&&", "(bool, bool) bool"},
    {"||", "(bool, bool) bool"},
    {"?:", "(bool, A, A) A"},
    {"!", "(bool) bool"},
    {"+", "(T, T) T", "int uint double string bytes duration"},
    {"+",
     "(list(A), list(A)) list(A);(timestamp, duration) timestamp;"
     "(duration, timestamp) timestamp"},
    {"-", "(T, T) T", "int uint double duration"},
    {"-",
     "(timestamp, timestamp) duration;(timestamp, duration) timestamp;(int) int;"
     "(double) double"},
    {"*", "(T, T) T", kNumbers},
    {"/", "(T, T) T", kNumbers},
    {"%", "(int, int) int;(uint, uint) uint"},
    {"[]", "(list(A), int) A;(map(A, B), A) B"},
    // Conversions
    {"size", "(T) int;T.() int", "string bytes list(A) map(A, B)"},
    {"type", "(A) type"},
    {"dyn", "(A) dyn"},
    {"int", "(T) int", "int uint double string timestamp"},
    {"uint", "(T) uint", "int uint double string"},
    {"double", "(T) double", "int uint double string"},
    {"string", "(T) string", "bool int uint double string bytes duration timestamp ip cidr"},
    {"bytes", "(bytes) bytes;(string) bytes"},
    {"bool", "(bool) bool;(string) bool"},
    {"duration", "(duration) duration;(string) duration;(int) duration"},
    {"timestamp", "(timestamp) timestamp;(string) timestamp;(int) timestamp"},
    // Time
    {"getFullYear", "timestamp.() int;timestamp.(string) int"},
    {"getMonth", "timestamp.() int;timestamp.(string) int"},
    {"getDayOfMonth", "timestamp.() int;timestamp.(string) int"},
    {"getDate", "timestamp.() int;timestamp.(string) int"},
    {"getDayOfWeek", "timestamp.() int;timestamp.(string) int"},
    {"getDayOfYear", "timestamp.() int;timestamp.(string) int"},
    {"getHours", "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getMinutes", "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getSeconds", "timestamp.() int;timestamp.(string) int;duration.() int"},
    {"getMilliseconds", "timestamp.() int;timestamp.(string) int;duration.() int"},
    // Strings
    {"contains", "string.(string) bool"},
    {"startsWith", "string.(string) bool"},
    {"endsWith", "string.(string) bool"},
    {"matches", "string.(string) bool;(string, string) bool"},
    {"find", "string.(string) string"},
    {"findAll", "string.(string) list(string);string.(string, int) list(string)"},
    {"charAt", "string.(int) string"},
    {"lowerAscii", "string.() string"},
    {"upperAscii", "string.() string"},
    {"trim", "string.() string"},
    {"replace", "string.(string, string) string;string.(string, string, int) string"},
    {"split", "string.(string) list(string);string.(string, int) list(string)"},
    {"substring", "string.(int) string;string.(int, int) string"},
    {"format", "string.(list(dyn)) string"},
    {"join", "list(string).() string;list(string).(string) string"},
    {"indexOf", "string.(string) int;string.(string, int) int;list(A).(A) int"},
    {"lastIndexOf", "string.(string) int;string.(string, int) int;list(A).(A) int"},
    {"reverse", "string.() string;list(A).() list(A)"},
    {"jsonpatch.escapeKey", "(string) string"},
    {"strings.quote", "(string) string"},
    // Lists and sets
    {"isSorted", "list(A).() bool"},
    {"sum", "list(A).() A"},
    {"min", "list(A).() A"},
    {"max", "list(A).() A"},
    {"distinct", "list(A).() list(A)"},
    {"flatten", "list(list(A)).() list(A);list(dyn).(int) list(dyn)"},
    {"lists.range", "(int) list(int)"},
    {"first", "list(A).() optional(A)"},
    {"last", "list(A).() optional(A)"},
    {"slice", "list(A).(int, int) list(A)"},
    {"sort", "list(A).() list(A)"},
    {"sets.contains", "(list(A), list(A)) bool"},
    {"sets.equivalent", "(list(A), list(A)) bool"},
    {"sets.intersects", "(list(A), list(A)) bool"},
    {"math.greatest", "(A) dyn;(A, A) A;(A, A, A) A"},
    {"math.least", "(A) dyn;(A, A) A;(A, A, A) A"},
    {"math.ceil", "(double) double"},
    {"math.floor", "(double) double"},
    {"math.round", "(double) double"},
    {"math.trunc", "(double) double"},
    {"math.abs", "(int) int;(double) double"},
    // Optional values
    {"optional.of", "(A) optional(A)"},
    {"optional.ofNonZeroValue", "(A) optional(A)"},
    {"optional.none", "() optional(A)"},
    {"optional.unwrap", "(list(optional(A))) list(A)"},
    {"unwrapOpt", "list(optional(A)).() list(A)"},
    {"hasValue", "optional(A).() bool"},
    {"value", "optional(A).() A"},
    {"or", "optional(A).(optional(A)) optional(A)"},
    {"orValue", "optional(A).(A) A"},
    // Kubernetes' libraries
    {"quantity", "(string) quantity"},
    {"isQuantity", "(string) bool"},
    {"sign", "quantity.() int"},
    {"isInteger", "quantity.() bool"},
    {"asInteger", "quantity.() int"},
    {"asApproximateFloat", "quantity.() double"},
    {"add", "quantity.(quantity) quantity;quantity.(int) quantity"},
    {"sub", "quantity.(quantity) quantity;quantity.(int) quantity"},
    {"compareTo", "T.(T) int", "quantity semver"},
    {"isLessThan", "T.(T) bool", "quantity semver"},
    {"isGreaterThan", "T.(T) bool", "quantity semver"},
    {"semver", "(string) semver;(string, bool) semver"},
    {"isSemver", "(string) bool;(string, bool) bool"},
    {"major", "semver.() int"},
    {"minor", "semver.() int"},
    {"patch", "semver.() int"},
    {"ip", "(string) ip;cidr.() ip"},
    {"isIP", "(string) bool"},
    {"ip.isCanonical", "(string) bool"},
    {"family", "ip.() int"},
    {"isUnspecified", "ip.() bool"},
    {"isLoopback", "ip.() bool"},
    {"isLinkLocalMulticast", "ip.() bool"},
    {"isLinkLocalUnicast", "ip.() bool"},
    {"isGlobalUnicast", "ip.() bool"},
    {"cidr", "(string) cidr"},
    {"isCIDR", "(string) bool"},
    {"containsIP", "cidr.(ip) bool;cidr.(string) bool"},
    {"containsCIDR", "cidr.(cidr) bool;cidr.(string) bool"},
    {"prefixLength", "cidr.() int"},
    {"masked", "cidr.() cidr"},
    {"url", "(string) url"},
    {"isURL", "(string) bool"},
    {"getScheme", "url.() string"},
    {"getHost", "url.() string"},
    {"getHostname", "url.() string"},
    {"getPort", "url.() string"},
    {"getEscapedPath", "url.() string"},
    {"getQuery", "url.() map(string, list(string))"},
    {"format.named", "(string) optional(format)"},
    {"validate", "format.(string) optional(list(string))"},
    // Authorizer library
    {"path", "authorizer.(string) pathcheck"},
    {"group", "authorizer.(string) groupcheck"},
    {"serviceAccount", "authorizer.(string, string) authorizer"},
    {"resource", "groupcheck.(string) resourcecheck"},
    {"subresource", "resourcecheck.(string) resourcecheck"},
    {"namespace", "resourcecheck.(string) resourcecheck"},
    {"name", "resourcecheck.(string) resourcecheck"},
    {"fieldSelector", "resourcecheck.(string) resourcecheck"},
    {"labelSelector", "resourcecheck.(string) resourcecheck"},
    {"check", "pathcheck.(string) decision;resourcecheck.(string) decision"},
    {"allowed", "decision.() bool"},
    {"reason", "decision.() string"},
    {"error", "decision.() string"},
    {"errored", "decision.() bool"},
};

struct TypeKeyword {
  std::string_view keyword;
  Kind kind;
  std::string_view name = "";  // name of an opaque type
};

constexpr TypeKeyword kTypeKeywords[] = {
    {"dyn", Kind::dyn},
    {"bool", Kind::boolean},
    {"int", Kind::integer},
    {"uint", Kind::uinteger},
    {"double", Kind::number},
    {"string", Kind::string},
    {"bytes", Kind::bytes},
    {"duration", Kind::duration},
    {"timestamp", Kind::timestamp},
    {"type", Kind::type},
    {"list", Kind::list},
    {"map", Kind::map},
    {"optional", Kind::optional},
    {"A", Kind::parameter, "A"},
    {"B", Kind::parameter, "B"},
    {"quantity", Kind::object, "kubernetes.Quantity"},
    {"semver", Kind::object, "kubernetes.Semver"},
    {"url", Kind::object, "kubernetes.URL"},
    {"format", Kind::object, "kubernetes.NamedFormat"},
    {"ip", Kind::object, "net.IP"},
    {"cidr", Kind::object, "net.CIDR"},
    {"authorizer", Kind::object, "kubernetes.authorization.Authorizer"},
    {"pathcheck", Kind::object, "kubernetes.authorization.PathCheck"},
    {"groupcheck", Kind::object, "kubernetes.authorization.GroupCheck"},
    {"resourcecheck", Kind::object, "kubernetes.authorization.ResourceCheck"},
    {"decision", Kind::object, "kubernetes.authorization.Decision"},
};

// Parses the table above. Any syntax error is a programming error.
class Reader {
 public:
  Reader(std::string_view text, std::string_view each) : rest_(text), each_(each) {}

  Signature signature() {
    Signature out;
    if (!rest_.starts_with('(')) {
      out.method = true;
      out.arguments.push_back(type());
      take('.');
    }
    take('(');
    while (!rest_.starts_with(')')) {
      out.arguments.push_back(type());
      if (rest_.starts_with(", ")) rest_.remove_prefix(2);
    }
    take(')');
    take(' ');
    out.result = type();
    return out;
  }
  TypePtr type() {
    const std::string_view keyword = rest_.substr(0, rest_.find_first_of("(), .;"));
    rest_.remove_prefix(keyword.size());
    if (keyword == "T") return Reader(each_, "").type();
    const auto* known = std::find_if(std::begin(kTypeKeywords), std::end(kTypeKeywords),
                                     [&](const TypeKeyword& n) { return n.keyword == keyword; });
    SKIFF_ASSERT(known != std::end(kTypeKeywords), "a signature with an unknown type");
    auto out = std::make_shared<Type>();
    out->kind = known->kind;
    out->name = known->name;
    const bool has_parameters =
        out->kind == Kind::list || out->kind == Kind::map || out->kind == Kind::optional;
    if (!has_parameters) return out;
    take('(');
    while (!rest_.starts_with(')')) {
      out->inner.push_back(type());
      if (rest_.starts_with(", ")) rest_.remove_prefix(2);
    }
    take(')');
    return out;
  }

 private:
  void take(char c) {
    SKIFF_ASSERT(rest_.starts_with(c), "malformed function signature");
    rest_.remove_prefix(1);
  }
  std::string_view rest_;
  std::string_view each_;
};

// Splits at spaces outside parentheses, so that "map(A, B)" stays whole.
std::vector<std::string_view> split_types(std::string_view text) {
  std::vector<std::string_view> out;
  std::size_t begin = 0;
  int open = 0;
  for (std::size_t i = 0; i <= text.size(); ++i) {
    if (i == text.size() || (text[i] == ' ' && open == 0)) {
      out.push_back(text.substr(begin, i - begin));
      begin = i + 1;
    } else {
      open += text[i] == '(' ? 1 : text[i] == ')' ? -1 : 0;
    }
  }
  return out;
}

using Table = std::map<std::string, std::vector<Signature>, std::less<>>;

Table read_table() {
  Table out;
  for (const Row& row : kSignaturesTable) {
    std::string_view rest = row.signatures;
    while (!rest.empty()) {
      const std::string_view one = rest.substr(0, rest.find(';'));
      rest.remove_prefix(std::min(one.size() + 1, rest.size()));
      for (const std::string_view each : split_types(row.each)) {
        out[std::string(row.name)].push_back(Reader(one, each).signature());
      }
    }
  }
  for (const char* format :
       {"dns1123Label", "dns1123Subdomain", "dns1035Label", "dns1123LabelPrefix",
        "dns1123SubdomainPrefix", "dns1035LabelPrefix", "qualifiedName", "labelValue", "uri",
        "uuid", "byte", "date", "datetime"}) {
    out["format." + std::string(format)].push_back(Reader("() format", "").signature());
  }
  return out;
}

}  // namespace

std::span<const Signature> signatures_of(std::string_view function) {
  static const Table table = read_table();
  const auto at = table.find(function);
  if (at == table.end()) return {};
  return at->second;
}

bool accepts(const TypePtr& expected, const TypePtr& actual, Parameters& parameters) {
  if (expected->kind == Kind::parameter) {
    const auto bound = parameters.find(expected->name);
    if (bound == parameters.end() || bound->second->kind == Kind::dyn) {
      parameters.insert_or_assign(expected->name, actual);
      return true;
    }
    const TypePtr known = bound->second;
    return accepts(known, actual, parameters);
  }
  if (expected->kind == Kind::dyn || actual->kind == Kind::dyn) return true;
  // Nullable types may be compared with null.
  const auto nullable = [](const Type& t) {
    return t.kind == Kind::object || t.kind == Kind::duration || t.kind == Kind::timestamp ||
           t.kind == Kind::null || t.kind == Kind::optional;
  };
  if (actual->kind == Kind::null) return nullable(*expected);
  if (expected->kind == Kind::null) return nullable(*actual);
  if (expected->kind != actual->kind) return false;
  if (expected->kind == Kind::object) return expected->name == actual->name;
  const std::size_t count = std::min(expected->inner.size(), actual->inner.size());
  for (std::size_t i = 0; i < count; ++i) {
    if (!accepts(expected->inner[i], actual->inner[i], parameters)) return false;
  }
  return true;
}

TypePtr resolved(const TypePtr& type, const Parameters& parameters) {
  if (type->kind == Kind::parameter) {
    const auto bound = parameters.find(type->name);
    return bound == parameters.end() ? plain_type(Kind::dyn) : bound->second;
  }
  if (type->inner.empty()) return type;
  auto out = std::make_shared<Type>(*type);
  for (TypePtr& inner : out->inner) inner = resolved(inner, parameters);
  return out;
}

}  // namespace skiff::api::cel
