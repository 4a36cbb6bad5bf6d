// CEL type checking and cost estimation, done in a single traversal.
#include "cel/estimate.hpp"
#include "cel/lexer.hpp"
#include "cel/signatures.hpp"
#include "cel/syntax.hpp"
#include "skiff/base/budget.hpp"
#include "skiff/base/time_limit.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

constexpr std::uint64_t kList = 10;  // construction cost
constexpr std::uint64_t kMap = 30;
constexpr std::uint64_t kStructure = 40;

std::string display_name(std::string_view function) {
  if (function == "in") return "@in";
  if (function == "[]") return "_[_]";
  if (function == "?:") return "_?_:_";
  const char first = function.front();
  const bool letter = (first >= 'a' && first <= 'z') || (first >= 'A' && first <= 'Z');
  return letter ? std::string(function) : "_" + std::string(function) + "_";
}

Kind kind_of(const Data& literal) {
  if (literal.is_null()) return Kind::null;
  if (literal.is<bool>()) return Kind::boolean;
  if (literal.is<std::int64_t>()) return Kind::integer;
  if (literal.is<Unsigned>()) return Kind::uinteger;
  if (literal.is<double>()) return Kind::number;
  return literal.is<Bytes>() ? Kind::bytes : Kind::string;
}

// Types share their parts, so a few steps can build one of exponential size.
bool fits_in(const Type& type, Budget& parts) {
  return parts.spend(1) &&
         std::ranges::all_of(type.inner, [&](const TypePtr& t) { return fits_in(*t, parts); });
}

class Checker {
 public:
  Checker(std::string_view text, const Variables& variables) : text_(text), variables_(variables) {
    const auto self = variables.find("self");
    if (self != variables.end()) root_ = self->second;
    const auto device = variables.find("device");
    if (device == variables.end()) return;
    root_ = device->second;
    names_reach_values_ = true;
  }

  Result<Part> run(const Node& n) {
    TimeLimit::check();
    SKIFF_TRY(Part out, part(n));
    constexpr std::size_t kMaxTypeParts = 140;  // a schema nests at most 64 maps
    if (Budget parts(kMaxTypeParts); !fits_in(*out.type, parts)) {
      return bad(n, "the type of the expression is too complex");
    }
    if (!out.size) out.size = size_at(out.path);
    if (!out.size && is_scalar(*out.type)) out.size = Range::exactly(1);
    if (!out.path.empty()) {
      std::vector<std::string> items = out.path;
      items.emplace_back("@items");
      out.item = size_at(items).value_or(Range::unknown());
    }
    return out;
  }

 private:
  Result<Part> part(const Node& n) {
    using T = Node::Type;
    switch (n.type) {
      case T::literal:
        return literal(n);
      case T::name:
        return name(n);
      case T::select:
      case T::has:
        return select(n);
      case T::index:
        return index(n);
      case T::call:
        return call(n);
      case T::list:
        return list(n);
      case T::map:
        return map(n);
      case T::structure:
        return structure(n);
      case T::logical_and:
      case T::logical_or:
        return logic(n);
      case T::choice:
        return choice(n);
      case T::macro:
        return macro(n);
      case T::bind:
        return bind(n);
    }
    return bad(n, "unknown expression type");
  }

  // Returns the schema's size bounds at `path`. The first step names a variable, but the lookup
  // always starts at `self`, even for computed values, to match upstream's estimate.
  std::optional<Range> size_at(const std::vector<std::string>& path) const {
    if (path.empty() || !root_) return std::nullopt;
    const Type* here = root_.get();
    for (std::size_t i = 1; i < path.size(); ++i) {
      const std::string& step = path[i];
      const bool holds = here->kind == Kind::list || here->kind == Kind::map;
      if (step == "@items" || step == "@values") {
        if (!holds) return std::nullopt;
        here = here->inner.back().get();
      } else if (step == "@keys") {
        if (here->kind != Kind::map) return std::nullopt;
        here = here->inner.front().get();
      } else {
        const auto field = here->fields.find(step);
        const bool value = names_reach_values_ && here->kind == Kind::map;
        if (field == here->fields.end() && !value) return std::nullopt;
        here = value ? here->inner.back().get() : field->second.get();
      }
    }
    return Range{0, here->most};
  }

  static std::vector<std::string> below(std::vector<std::string> path, std::string step) {
    path.push_back(std::move(step));
    return path;
  }

  Error bad(const Node& n, std::string_view reason) const { return error_at(text_, n.at, reason); }
  static Part make_type(TypePtr type, Range cost) {
    Part out;
    out.type = std::move(type);
    out.cost = cost;
    return out;
  }
  static Part make_type(Kind kind, Range cost) { return make_type(plain_type(kind), cost); }

  Result<Part> literal(const Node& n) const {
    Part out = make_type(kind_of(n.literal), {});
    const bool sized = n.literal.is<std::string>() || n.literal.is<Bytes>();
    out.size = Range::exactly(sized ? size_of(n.literal) : 1);
    if (const auto* i = n.literal.get<std::int64_t>()) out.number = *i;
    return out;
  }

  Result<Part> name(const Node& n) const {
    for (std::size_t i = locals_.size(); i-- > 0;) {
      if (locals_[i].first != n.text) continue;
      Part out = locals_[i].second;
      out.cost = Range::exactly(1);
      return out;
    }
    const auto variable = variables_.find(n.text);
    const bool known = variable != variables_.end();
    Part out = make_type(known ? variable->second : plain_type(Kind::type), Range::exactly(1));
    out.path.push_back(n.text);
    return out;
  }

  // Returns the type of a field of `from`. Selecting from an optional yields an optional.
  Result<TypePtr> field(const Node& n, const TypePtr& from) const {
    switch (from->kind) {
      case Kind::dyn:
        return plain_type(Kind::dyn);
      case Kind::map:
        return from->inner.back();
      case Kind::optional: {
        SKIFF_TRY(TypePtr inner, field(n, from->inner.front()));
        return optional_type(std::move(inner));
      }
      case Kind::object: {
        if (from->name == "kubernetes.authorization.Authorizer" && n.text == "requestResource") {
          return signatures_of("resource").front().result;
        }
        const auto at = from->fields.find(n.text);
        if (at == from->fields.end()) {
          Error error = bad(n, "undefined field '" + n.text + "'");
          error.reason = kUndefinedField;
          return error;
        }
        return at->second;
      }
      default:
        return bad(n, "type '" + from->text() + "' does not support field selection");
    }
  }

  Result<Part> select(const Node& n) {
    SKIFF_TRY(const Part from, run(*n.children[0]));
    SKIFF_TRY(TypePtr type, field(n, from.type));
    if (n.type == Node::Type::has) return make_type(Kind::boolean, from.cost);
    if (n.optional) {
      if (from.type->kind != Kind::optional) type = optional_type(std::move(type));
      return make_type(std::move(type), from.cost + Range::exactly(1));
    }
    const bool pays = from.type->kind == Kind::map || from.type->kind == Kind::object;
    Part out = make_type(std::move(type), from.cost + Range::exactly(pays ? 1 : 0));
    out.path = below(from.path, n.text);
    return out;
  }

  Result<Part> apply(const Node& n, std::string_view function, bool method,
                     std::vector<Part> arguments) const {
    SKIFF_TRY(TypePtr type, result_of(n, function, method, arguments));
    const Call call = cost_of_call(function, method, arguments);
    Range cost = call.cost;
    for (const Part& a : arguments) cost = cost + a.cost;
    Part out = make_type(std::move(type), cost);
    out.size = call.size;
    return out;
  }

  // The result type is unknown if several overloads with different results match.
  Result<TypePtr> result_of(const Node& n, std::string_view function, bool method,
                            const std::vector<Part>& arguments) const {
    TypePtr result;
    bool any = false;
    for (const Signature& s : signatures_of(function)) {
      if (s.method != method || s.arguments.size() != arguments.size()) continue;
      any = true;
      Parameters parameters;
      bool fits = true;
      for (std::size_t i = 0; i < arguments.size() && fits; ++i) {
        fits = accepts(s.arguments[i], arguments[i].type, parameters);
      }
      if (!fits) continue;
      TypePtr type = resolved(s.result, parameters);
      if (result && result->text() != type->text()) return plain_type(Kind::dyn);
      result = std::move(type);
    }
    if (result) return result;
    if (!any) return plain_type(Kind::dyn);
    std::string given = method ? arguments.front().type->text() + ".(" : "(";
    for (std::size_t i = method ? 1 : 0; i < arguments.size(); ++i) {
      if (!given.ends_with('(')) given += ", ";
      given += arguments[i].type->text();
    }
    const std::string operation =
        arguments.size() == 1 && !method && (function == "-" || function == "!")
            ? std::string(function) + "_"
            : display_name(function);
    return bad(n, "found no matching overload for '" + operation + "' applied to '" + given + ")'");
  }

  Result<Part> index(const Node& n) {
    SKIFF_TRY(Part from, run(*n.children[0]));
    SKIFF_TRY(Part key, run(*n.children[1]));
    const bool optional = n.optional || from.type->kind == Kind::optional;
    if (from.type->kind == Kind::optional) from.type = from.type->inner.front();
    const std::optional<Range> element = from.element;
    const std::vector<std::string> place =
        below(from.path, from.type->kind == Kind::list ? "@items" : "@values");
    std::vector<Part> arguments;
    arguments.push_back(std::move(from));
    arguments.push_back(std::move(key));
    SKIFF_TRY(Part out, apply(n, "[]", false, std::move(arguments)));
    if (optional) {
      out.type = optional_type(std::move(out.type));
      return out;
    }
    out.size = element;
    out.path = place;
    return out;
  }

  Result<Part> call(const Node& n) {
    std::vector<Part> arguments;
    for (const NodePtr& child : n.children) {
      SKIFF_TRY(Part part, run(*child));
      arguments.push_back(std::move(part));
    }
    if (n.text == "dyn" && arguments.size() == 1) {
      Part out = arguments.front();
      out.path.clear();
      out.type = plain_type(Kind::dyn);
      out.cost = out.cost + Range::exactly(1);
      return out;
    }
    return apply(n, n.text, n.method, std::move(arguments));
  }

  // The one type of all elements; they must not differ.
  Result<void> join(const Node& n, const TypePtr& next, TypePtr& all) const {
    if (!all || all->kind == Kind::dyn) {
      all = next;
      return {};
    }
    Parameters none;
    if (accepts(all, next, none)) return {};
    return bad(n, "expected type '" + all->text() + "' but found '" + next->text() + "'");
  }

  Result<Part> list(const Node& n) {
    Part out = make_type(Kind::list, Range::exactly(kList));
    TypePtr elements;
    std::optional<Range> size;
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      SKIFF_TRY(const Part item, run(*n.children[i]));
      const bool optional = n.flags[i] && item.type->kind == Kind::optional;
      SKIFF_CHECK(join(*n.children[i], optional ? item.type->inner.front() : item.type, elements));
      out.cost = out.cost + item.cost;
      size = size ? *size | item.measure() : item.measure();
    }
    out.size = Range::exactly(n.children.size());
    out.element = size.value_or(Range());
    out.type = holding(Kind::list, {elements ? elements : plain_type(Kind::dyn)});
    return out;
  }

  Result<Part> map(const Node& n) {
    Part out = make_type(Kind::map, Range::exactly(kMap));
    TypePtr keys;
    TypePtr values;
    std::optional<Range> size;
    for (std::size_t i = 0; i < n.children.size(); i += 2) {
      SKIFF_TRY(const Part key, run(*n.children[i]));
      SKIFF_TRY(const Part value, run(*n.children[i + 1]));
      const bool optional = n.flags[i / 2] && value.type->kind == Kind::optional;
      SKIFF_CHECK(join(*n.children[i], key.type, keys));
      SKIFF_CHECK(
          join(*n.children[i + 1], optional ? value.type->inner.front() : value.type, values));
      out.cost = out.cost + key.cost + value.cost;
      size = size ? *size | value.measure() : value.measure();
    }
    out.size = Range::exactly(n.children.size() / 2);
    out.element = size.value_or(Range());
    out.type = holding(
        Kind::map, {keys ? keys : plain_type(Kind::dyn), values ? values : plain_type(Kind::dyn)});
    return out;
  }

  static TypePtr holding(Kind kind, std::vector<TypePtr> inner) {
    auto out = std::make_shared<Type>();
    out->kind = kind;
    out->inner = std::move(inner);
    return out;
  }

  // Apply configurations and patches: what they may have is checked when they are applied.
  Result<Part> structure(const Node& n) {
    Part out = make_type(Kind::dyn, Range::exactly(kStructure));
    for (std::size_t i = 1; i < n.children.size(); i += 2) {
      SKIFF_TRY(const Part value, run(*n.children[i]));
      out.cost = out.cost + value.cost;
    }
    return out;
  }

  Result<Part> logic(const Node& n) {
    SKIFF_TRY(const Part left, run(*n.children[0]));
    SKIFF_TRY(const Part right, run(*n.children[1]));
    const char* operation = n.type == Node::Type::logical_and ? "&&" : "||";
    SKIFF_TRY(TypePtr type, result_of(n, operation, false, {left, right}));
    const Range cost{left.cost.least, Range::sum(left.cost.most, right.cost.most)};
    return make_type(std::move(type), cost);
  }

  Result<Part> choice(const Node& n) {
    SKIFF_TRY(const Part condition, run(*n.children[0]));
    SKIFF_TRY(const Part yes, run(*n.children[1]));
    SKIFF_TRY(const Part no, run(*n.children[2]));
    SKIFF_TRY(TypePtr type, result_of(n, "?:", false, {condition, yes, no}));
    Part out = make_type(std::move(type), condition.cost + (yes.cost | no.cost));
    out.size = yes.measure() | no.measure();
    if (yes.element && no.element) out.element = *yes.element | *no.element;
    return out;
  }

  Result<Part> bind(const Node& n) {
    SKIFF_TRY(Part value, run(*n.children[0]));
    const Range before = value.cost + Range::exactly(kList);
    locals_.emplace_back(n.names[0], std::move(value));
    auto body = run(*n.children[1]);
    locals_.pop_back();
    if (!body) return body;
    body->cost = body->cost + before;
    return body;
  }

  Result<Part> macro(const Node& n) {
    SKIFF_TRY(Part range, run(*n.children[0]));
    if (n.text == "optMap" || n.text == "optFlatMap") return optional_macro(n, std::move(range));
    const Kind kind = range.type->kind;
    if (kind != Kind::list && kind != Kind::map && kind != Kind::dyn) {
      return bad(*n.children[0], "expression of type '" + range.type->text() +
                                     "' cannot be range of a comprehension (must be list, map, or "
                                     "dynamic)");
    }
    const std::size_t before = locals_.size();
    push_variables(n, range);
    std::vector<Part> bodies;
    for (std::size_t i = 1; i < n.children.size(); ++i) {
      auto body = run(*n.children[i]);
      if (!body) return body;
      bodies.push_back(std::move(*body));
    }
    locals_.resize(before);
    const bool condition_first = n.text == "filter" || bodies.size() == 2;
    const bool request = n.text == "all" || n.text.starts_with("exists");
    if (request || condition_first) {
      const Kind response = bodies.front().type->kind;
      if (response != Kind::boolean && response != Kind::dyn) {
        const char* operation = n.text == "all" ? "_&&_" : n.text == "exists" ? "_||_" : "_?_:_";
        return bad(*n.children[1], std::string("found no matching overload for '") + operation +
                                       "' applied to '(bool, " + bodies.front().type->text() +
                                       ")'");
      }
    }
    Part out = comprehension(n, range, bodies);
    return n.text == "sortBy" ? sorted_by(n, range, std::move(out)) : out;
  }

  // x.sortBy(e, key) stands for cel.bind(l, x, l.@sortByAssociatedKeys(l.map(e, key)))
  Result<Part> sorted_by(const Node& n, const Part& range, Part keys) {
    const Kind kind = keys.type->inner.front()->kind;
    const bool ordered = is_scalar(*keys.type->inner.front()) || kind == Kind::string ||
                         kind == Kind::bytes || kind == Kind::dyn;
    if (range.type->kind == Kind::map || !ordered) {
      return bad(n, "found no matching overload for '@sortByAssociatedKeys' applied to '" +
                        range.type->text() + ".(" + keys.type->text() + ")'");
    }
    const Part sorted[] = {keys};
    Part out = range;
    out.path.clear();
    out.cost = keys.cost + Range::exactly(kList) + cost_of_call("sort", true, sorted).cost;
    return out;
  }

  void push_variables(const Node& n, const Part& range) {
    const Type& type = *range.type;
    const TypePtr any = plain_type(Kind::dyn);
    const bool is_list = type.kind == Kind::list;
    const TypePtr values = type.inner.empty() ? any : type.inner.back();
    const TypePtr keys = is_list              ? plain_type(Kind::integer)
                         : type.inner.empty() ? any
                                              : type.inner.front();
    // Element sizes come from the schema; a computed size is only the fallback.
    Part value = make_type(values, {});
    value.path = below(range.path, is_list ? "@items" : "@values");
    value.size = size_at(value.path);
    if (!value.size && !is_scalar(*values)) value.size = range.element;
    Part key = make_type(keys, {});
    key.path = below(range.path, is_list ? "@indices" : "@keys");
    if (n.names.size() == 2) {
      locals_.emplace_back(n.names[0], key);
      locals_.emplace_back(n.names[1], value);
    } else {
      locals_.emplace_back(n.names[0], is_list ? value : key);
    }
  }

  // A macro expands to a loop with an initializer, a step and a result.
  Part comprehension(const Node& n, const Part& range, const std::vector<Part>& bodies) {
    const Range turns = range.measure();
    const Range body = bodies.back().cost;
    const auto over = [&](std::uint64_t begin, const Range& turn, std::uint64_t end) {
      return range.cost + Range::exactly(begin) + turns * turn + Range::exactly(end);
    };
    if (n.text == "all" || n.text == "exists") {
      const Range turn{n.text == "all" ? 3U : 4U, Range::sum(n.text == "all" ? 3 : 4, body.most)};
      return make_type(Kind::boolean, over(0, turn, 1));
    }
    if (n.text.starts_with("exists")) {
      return make_type(Kind::boolean, over(0, body + Range{1, 2}, 2));
    }
    const bool to_map = n.text.starts_with("transformMap");
    Range turn = to_map ? body + Range::exactly(n.text == "transformMap" ? 3 : 2)
                        : body + Range::exactly(2 + kList);
    if (n.text == "filter") turn = body + Range{1, 3 + kList};
    if (bodies.size() == 2) turn = bodies.front().cost + (turn | Range::exactly(1));
    Part out = make_type(to_map ? Kind::map : Kind::list, over(to_map ? kMap : kList, turn, 1));
    out.size = turns;
    const TypePtr any = plain_type(Kind::dyn);
    const Type& from = *range.type;
    if (n.text == "filter") {
      out.type = holding(Kind::list, {from.inner.empty() ? any : from.inner.front()});
      out.element = range.element;
    } else if (!to_map) {
      out.type = holding(Kind::list, {bodies.back().type});
      out.element = bodies.back().measure();
    } else if (n.text == "transformMap") {
      const TypePtr keys = from.kind == Kind::list ? plain_type(Kind::integer)
                           : from.inner.empty()    ? any
                                                   : from.inner.front();
      out.type = holding(Kind::map, {keys, bodies.back().type});
      out.element = bodies.back().measure();
    } else {
      out.type = bodies.back().type;
    }
    return out;
  }

  // x.optMap(v, f): x.hasValue() ? optional.of(cel.bind(v, x.value(), f)) : optional.none()
  Result<Part> optional_macro(const Node& n, Part range) {
    const Kind kind = range.type->kind;
    if (kind != Kind::optional && kind != Kind::dyn) {
      return bad(n, "found no matching overload for 'hasValue' applied to '" + range.type->text() +
                        ".()'");
    }
    Part value;
    value.type = kind == Kind::optional ? range.type->inner.front() : plain_type(Kind::dyn);
    locals_.emplace_back(n.names[0], value);
    auto body = run(*n.children[1]);
    locals_.pop_back();
    if (!body) return body;
    const Range found = range.cost + Range::exactly(2 + kList) + body->cost;
    Part out;
    out.cost = range.cost + Range::exactly(1) + (found | Range::exactly(1));
    out.type = n.text == "optFlatMap" ? body->type : optional_type(body->type);
    return out;
  }

  std::string_view text_;
  const Variables& variables_;
  TypePtr root_;                     // of `self`, or of `device`
  bool names_reach_values_ = false;  // map.name has the size of the map's values
  std::vector<std::pair<std::string, Part>> locals_;
};

}  // namespace

Result<Checked> check(std::string_view text, const Variables& variables) {
  std::set<std::string> names;
  for (const auto& [name, type] : variables) names.insert(name);
  std::set<std::string, std::less<>> used;
  SKIFF_TRY(const NodePtr root, parse(text, names, used));
  SKIFF_TRY(Part whole, Checker(text, variables).run(*root));
  return Checked{std::move(whole.type), whole.cost.most};
}

}  // namespace skiff::api::cel
