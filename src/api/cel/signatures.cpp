#include "cel/signatures.hpp"

#include <algorithm>
#include <unordered_map>

#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

struct TypeKeyword {
  std::string_view keyword;
  Kind kind;
  std::string_view name = "";  // name of an opaque type
};

constexpr TypeKeyword kTypeKeywords[] = {
    {"dyn", Kind::dyn},
    {"null", Kind::null},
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

// Parses FunctionEntry::signatures. Any syntax error is a programming error.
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
    type_list(out.arguments);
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
    auto out = std::make_shared<Type>(Type{known->kind, std::string(known->name)});
    if (rest_.starts_with('(')) type_list(out->inner);
    return out;
  }

 private:
  void type_list(std::vector<TypePtr>& out) {
    take('(');
    while (!rest_.starts_with(')')) {
      out.push_back(type());
      if (rest_.starts_with(", ")) rest_.remove_prefix(2);
    }
    take(')');
  }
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

using Table = std::unordered_map<std::string_view, std::vector<Signature>>;

Table read_table() {
  Table out;
  for (const auto rows :
       {operator_functions(), time_functions(), text_functions(), list_functions(),
        quantity_functions(), net_functions(), url_functions(), access_functions()}) {
    for (const FunctionEntry& row : rows) {
      for (const std::string_view one : skiff::split(row.signatures, ';')) {
        for (const std::string_view each : split_types(row.each)) {
          out[row.name].emplace_back(Reader(one, each).signature()).entry = &row;
        }
      }
    }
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

const FunctionEntry* find_function(std::string_view name, bool method, std::size_t arguments) {
  const std::size_t count = arguments + (method ? 1 : 0);
  for (const Signature& s : signatures_of(name)) {
    const std::size_t listed = s.arguments.size();
    const bool fits = count >= listed && count <= std::max(listed, s.entry->max_arguments);
    if (s.method == method && fits && s.entry->function) return s.entry;
  }
  return nullptr;
}

Data zero_value(Kind kind) {
  switch (kind) {
    case Kind::boolean:
      return Data(false);
    case Kind::integer:
      return Data(std::int64_t{0});
    case Kind::uinteger:
      return Data(Unsigned{});
    case Kind::number:
      return Data(0.0);
    case Kind::string:
      return Data(std::string());
    case Kind::bytes:
      return Data(Bytes{});
    case Kind::duration:
      return Data(DurationValue{});
    case Kind::list:
      return make_list({});
    case Kind::map:
      return make_map({});
    default:
      return {};
  }
}

TypePtr parse_type(std::string_view text) { return Reader(text, "").type(); }

}  // namespace skiff::api::cel
