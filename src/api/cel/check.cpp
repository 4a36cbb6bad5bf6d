// CEL type checking and cost estimation, done in a single traversal.
#include "cel/estimate.hpp"
#include "cel/lexer.hpp"
#include "cel/signatures.hpp"
#include "cel/syntax.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

constexpr std::uint64_t kListCost = 10;  // construction cost
constexpr std::uint64_t kMapCost = 30;
constexpr std::uint64_t kStructCost = 40;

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
    select_has_value_size_ = true;
  }

  Result<ExprInfo> run(const Node& n) {
    StepLimit::check_time();
    SKIFF_TRY(ExprInfo out, check_node(n));
    constexpr std::size_t kMaxTypeParts = 140;  // a schema nests at most 64 maps
    if (Budget parts(kMaxTypeParts); !fits_in(*out.type, parts)) {
      return type_error(n, "the type of the expression is too complex");
    }
    if (!out.size) out.size = size_at(out.path);
    if (!out.size && is_scalar(*out.type)) out.size = Range::exactly(1);
    if (!out.path.empty())
      out.item = size_at(child_path(out.path, "@items")).value_or(Range::unknown());
    return out;
  }

 private:
  Result<ExprInfo> check_node(const Node& n) {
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
      case T::conditional:
        return conditional(n);
      case T::macro:
        return macro(n);
      case T::bind:
        return bind(n);
    }
    return type_error(n, "unknown expression type");
  }

  // Returns the schema's size bounds at `path`. The first step names a variable, but the lookup
  // always starts at `self`, even for computed values, to match upstream's estimate.
  std::optional<Range> size_at(const std::vector<std::string>& path) const {
    if (path.empty() || !root_) return std::nullopt;
    const Type* here = root_.get();
    for (std::size_t i = 1; i < path.size(); ++i) {
      const std::string& step = path[i];
      const bool is_container = here->kind == Kind::list || here->kind == Kind::map;
      if (step == "@items" || step == "@values") {
        if (!is_container) return std::nullopt;
        here = here->inner.back().get();
      } else if (step == "@keys") {
        if (here->kind != Kind::map) return std::nullopt;
        here = here->inner.front().get();
      } else {
        // As upstream, a reserved word has no known size unless it is escaped.
        const auto field = here->fields.find(step);
        const bool is_map_value = select_has_value_size_ && here->kind == Kind::map;
        if (field == here->fields.end() && !is_map_value) return std::nullopt;
        here = is_map_value ? here->inner.back().get() : field->second.get();
      }
    }
    return Range{0, here->max_size};
  }

  static std::vector<std::string> child_path(std::vector<std::string> path, std::string step) {
    path.push_back(std::move(step));
    return path;
  }

  Error type_error(const Node& n, std::string_view reason) const {
    return error_at(text_, n.at, reason);
  }
  static ExprInfo make_info(TypePtr type, Range cost) {
    return {.type = std::move(type), .cost = cost};
  }
  static ExprInfo make_info(Kind kind, Range cost) { return make_info(plain_type(kind), cost); }

  Result<ExprInfo> literal(const Node& n) const {
    ExprInfo out = make_info(kind_of(n.literal), {});
    const bool sized = n.literal.is<std::string>() || n.literal.is<Bytes>();
    out.size = Range::exactly(sized ? size_of(n.literal) : 1);
    if (const auto* i = n.literal.get<std::int64_t>()) out.number = *i;
    return out;
  }

  Result<ExprInfo> name(const Node& n) const {
    for (std::size_t i = locals_.size(); i-- > 0;) {
      if (locals_[i].first != n.text) continue;
      ExprInfo out = locals_[i].second;
      out.cost = Range::exactly(1);
      return out;
    }
    const auto variable = variables_.find(n.text);
    const bool known = variable != variables_.end();
    ExprInfo out = make_info(known ? variable->second : plain_type(Kind::type), Range::exactly(1));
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
        auto at = from->fields.find(n.text);
        if (at == from->fields.end()) at = from->fields.find(declared_name(n.text));
        if (at == from->fields.end()) {
          Error error = type_error(n, "undefined field '" + n.text + "'");
          error.reason = kUndefinedField;
          return error;
        }
        return at->second;
      }
      default:
        return type_error(n, "type '" + from->text() + "' does not support field selection");
    }
  }

  Result<ExprInfo> select(const Node& n) {
    SKIFF_TRY(const ExprInfo from, run(*n.children[0]));
    SKIFF_TRY(TypePtr type, field(n, from.type));
    if (n.type == Node::Type::has) return make_info(Kind::boolean, from.cost);
    if (n.optional) {
      if (from.type->kind != Kind::optional) type = optional_type(std::move(type));
      return make_info(std::move(type), from.cost + Range::exactly(1));
    }
    const bool has_select_cost = from.type->kind == Kind::map || from.type->kind == Kind::object;
    ExprInfo out = make_info(std::move(type), from.cost + Range::exactly(has_select_cost ? 1 : 0));
    out.path = child_path(from.path, n.text);
    return out;
  }

  Result<ExprInfo> apply(const Node& n, std::string_view function, bool method,
                         std::vector<ExprInfo> arguments) const {
    SKIFF_TRY(TypePtr type, result_of(n, function, method, arguments));
    const CallEstimate call = cost_of_call(function, method, arguments);
    Range cost = call.cost;
    for (const ExprInfo& a : arguments) cost = cost + a.cost;
    ExprInfo out = make_info(std::move(type), cost);
    out.size = call.size;
    return out;
  }

  // The result type is unknown if several overloads with different results match.
  Result<TypePtr> result_of(const Node& n, std::string_view function, bool method,
                            const std::vector<ExprInfo>& arguments) const {
    TypePtr result;
    bool has_candidate = false;
    for (const Signature& s : signatures_of(function)) {
      if (s.method != method || s.arguments.size() != arguments.size()) continue;
      has_candidate = true;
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
    if (!has_candidate) return plain_type(Kind::dyn);
    std::string given = method ? arguments.front().type->text() + ".(" : "(";
    for (std::size_t i = method ? 1 : 0; i < arguments.size(); ++i) {
      if (!given.ends_with('(')) given += ", ";
      given += arguments[i].type->text();
    }
    const std::string operation =
        arguments.size() == 1 && !method && (function == "-" || function == "!")
            ? std::string(function) + "_"
            : display_name(function);
    return type_error(
        n, "found no matching overload for '" + operation + "' applied to '" + given + ")'");
  }

  Result<ExprInfo> index(const Node& n) {
    SKIFF_TRY(ExprInfo from, run(*n.children[0]));
    SKIFF_TRY(ExprInfo key, run(*n.children[1]));
    const bool optional = n.optional || from.type->kind == Kind::optional;
    if (from.type->kind == Kind::optional) from.type = from.type->inner.front();
    const std::optional<Range> element = from.element;
    const std::vector<std::string> element_path =
        child_path(from.path, from.type->kind == Kind::list ? "@items" : "@values");
    std::vector<ExprInfo> arguments;
    arguments.push_back(std::move(from));
    arguments.push_back(std::move(key));
    SKIFF_TRY(ExprInfo out, apply(n, "[]", false, std::move(arguments)));
    if (optional) {
      out.type = optional_type(std::move(out.type));
      return out;
    }
    out.size = element;
    out.path = element_path;
    return out;
  }

  Result<ExprInfo> call(const Node& n) {
    std::vector<ExprInfo> arguments;
    for (const NodePtr& child : n.children) {
      SKIFF_TRY(ExprInfo argument, run(*child));
      arguments.push_back(std::move(argument));
    }
    if (n.text == "dyn" && arguments.size() == 1) {
      ExprInfo out = arguments.front();
      out.path.clear();
      out.type = plain_type(Kind::dyn);
      out.cost = out.cost + Range::exactly(1);
      return out;
    }
    return apply(n, n.text, n.method, std::move(arguments));
  }

  // Checks the type `next` of an element against `common`, the type so far, or sets that.
  Result<void> unify(const Node& n, const TypePtr& next, TypePtr& common) const {
    if (!common || common->kind == Kind::dyn) {
      common = next;
      return {};
    }
    Parameters none;
    if (accepts(common, next, none)) return {};
    return type_error(n, "expected type '" + common->text() + "' but found '" + next->text() + "'");
  }

  Result<ExprInfo> list(const Node& n) {
    ExprInfo out = make_info(Kind::list, Range::exactly(kListCost));
    TypePtr elements;
    std::optional<Range> size;
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      SKIFF_TRY(const ExprInfo item, run(*n.children[i]));
      const bool optional = n.optional_elements[i] && item.type->kind == Kind::optional;
      SKIFF_CHECK(unify(*n.children[i], optional ? item.type->inner.front() : item.type, elements));
      out.cost = out.cost + item.cost;
      size = size ? *size | item.size_or_unknown() : item.size_or_unknown();
    }
    out.size = Range::exactly(n.children.size());
    out.element = size.value_or(Range());
    out.type = container_type(Kind::list, {elements ? elements : plain_type(Kind::dyn)});
    return out;
  }

  Result<ExprInfo> map(const Node& n) {
    ExprInfo out = make_info(Kind::map, Range::exactly(kMapCost));
    TypePtr keys;
    TypePtr values;
    std::optional<Range> size;
    for (std::size_t i = 0; i < n.children.size(); i += 2) {
      SKIFF_TRY(const ExprInfo key, run(*n.children[i]));
      SKIFF_TRY(const ExprInfo value, run(*n.children[i + 1]));
      const bool optional = n.optional_elements[i / 2] && value.type->kind == Kind::optional;
      SKIFF_CHECK(unify(*n.children[i], key.type, keys));
      SKIFF_CHECK(
          unify(*n.children[i + 1], optional ? value.type->inner.front() : value.type, values));
      out.cost = out.cost + key.cost + value.cost;
      size = size ? *size | value.size_or_unknown() : value.size_or_unknown();
    }
    out.size = Range::exactly(n.children.size() / 2);
    out.element = size.value_or(Range());
    out.type = container_type(
        Kind::map, {keys ? keys : plain_type(Kind::dyn), values ? values : plain_type(Kind::dyn)});
    return out;
  }

  static TypePtr container_type(Kind kind, std::vector<TypePtr> inner) {
    return std::make_shared<Type>(Type{.kind = kind, .inner = std::move(inner)});
  }

  // Apply configurations and patches: their fields are checked when they are applied.
  Result<ExprInfo> structure(const Node& n) {
    ExprInfo out = make_info(Kind::dyn, Range::exactly(kStructCost));
    for (std::size_t i = 1; i < n.children.size(); i += 2) {
      SKIFF_TRY(const ExprInfo value, run(*n.children[i]));
      out.cost = out.cost + value.cost;
    }
    return out;
  }

  Result<ExprInfo> logic(const Node& n) {
    SKIFF_TRY(const ExprInfo left, run(*n.children[0]));
    SKIFF_TRY(const ExprInfo right, run(*n.children[1]));
    const char* operation = n.type == Node::Type::logical_and ? "&&" : "||";
    SKIFF_TRY(TypePtr type, result_of(n, operation, false, {left, right}));
    const Range cost{left.cost.min, Range::sum(left.cost.max, right.cost.max)};
    return make_info(std::move(type), cost);
  }

  Result<ExprInfo> conditional(const Node& n) {
    SKIFF_TRY(const ExprInfo condition, run(*n.children[0]));
    SKIFF_TRY(const ExprInfo if_true, run(*n.children[1]));
    SKIFF_TRY(const ExprInfo if_false, run(*n.children[2]));
    SKIFF_TRY(TypePtr type, result_of(n, "?:", false, {condition, if_true, if_false}));
    ExprInfo out = make_info(std::move(type), condition.cost + (if_true.cost | if_false.cost));
    out.size = if_true.size_or_unknown() | if_false.size_or_unknown();
    if (if_true.element && if_false.element) out.element = *if_true.element | *if_false.element;
    return out;
  }

  Result<ExprInfo> bind(const Node& n) {
    SKIFF_TRY(ExprInfo value, run(*n.children[0]));
    const Range before = value.cost + Range::exactly(kListCost);
    locals_.emplace_back(n.names[0], std::move(value));
    auto body = run(*n.children[1]);
    locals_.pop_back();
    if (!body) return body;
    body->cost = body->cost + before;
    return body;
  }

  Result<ExprInfo> macro(const Node& n) {
    SKIFF_TRY(ExprInfo range, run(*n.children[0]));
    if (n.text == "optMap" || n.text == "optFlatMap") return optional_macro(n, std::move(range));
    const Kind kind = range.type->kind;
    if (kind != Kind::list && kind != Kind::map && kind != Kind::dyn) {
      return type_error(*n.children[0],
                        "expression of type '" + range.type->text() +
                            "' cannot be range of a comprehension (must be list, map, or "
                            "dynamic)");
    }
    const std::size_t before = locals_.size();
    push_variables(n, range);
    std::vector<ExprInfo> bodies;
    for (std::size_t i = 1; i < n.children.size(); ++i) {
      SKIFF_TRY(bodies.emplace_back(), run(*n.children[i]));
    }
    locals_.resize(before);
    const bool condition_first = n.text == "filter" || bodies.size() == 2;
    const bool is_quantifier = n.text == "all" || n.text.starts_with("exists");
    if (is_quantifier || condition_first) {
      const Kind body_kind = bodies.front().type->kind;
      if (body_kind != Kind::boolean && body_kind != Kind::dyn) {
        const char* operation = n.text == "all" ? "_&&_" : n.text == "exists" ? "_||_" : "_?_:_";
        return type_error(*n.children[1], std::string("found no matching overload for '") +
                                              operation + "' applied to '(bool, " +
                                              bodies.front().type->text() + ")'");
      }
    }
    ExprInfo out = comprehension(n, range, bodies);
    return n.text == "sortBy" ? sorted_by(n, range, std::move(out)) : out;
  }

  // x.sortBy(e, key) stands for cel.bind(l, x, l.@sortByAssociatedKeys(l.map(e, key)))
  Result<ExprInfo> sorted_by(const Node& n, const ExprInfo& range, ExprInfo keys) {
    const Kind kind = keys.type->inner.front()->kind;
    const bool ordered = is_scalar(*keys.type->inner.front()) || kind == Kind::string ||
                         kind == Kind::bytes || kind == Kind::dyn;
    if (range.type->kind == Kind::map || !ordered) {
      return type_error(n, "found no matching overload for '@sortByAssociatedKeys' applied to '" +
                               range.type->text() + ".(" + keys.type->text() + ")'");
    }
    const ExprInfo sorted[] = {keys};
    ExprInfo out = range;
    out.path.clear();
    out.cost = keys.cost + Range::exactly(kListCost) + cost_of_call("sort", true, sorted).cost;
    return out;
  }

  void push_variables(const Node& n, const ExprInfo& range) {
    const Type& type = *range.type;
    const TypePtr any = plain_type(Kind::dyn);
    const bool is_list = type.kind == Kind::list;
    const TypePtr values = type.inner.empty() ? any : type.inner.back();
    const TypePtr keys = is_list              ? plain_type(Kind::integer)
                         : type.inner.empty() ? any
                                              : type.inner.front();
    // Element sizes come from the schema; a computed size is only the fallback.
    ExprInfo value = make_info(values, {});
    value.path = child_path(range.path, is_list ? "@items" : "@values");
    value.size = size_at(value.path);
    if (!value.size && !is_scalar(*values)) value.size = range.element;
    ExprInfo key = make_info(keys, {});
    key.path = child_path(range.path, is_list ? "@indices" : "@keys");
    if (n.names.size() == 2) {
      locals_.emplace_back(n.names[0], key);
      locals_.emplace_back(n.names[1], value);
    } else {
      locals_.emplace_back(n.names[0], is_list ? value : key);
    }
  }

  // A macro expands to a loop with an initializer, a step and a result.
  ExprInfo comprehension(const Node& n, const ExprInfo& range,
                         const std::vector<ExprInfo>& bodies) {
    const Range iterations = range.size_or_unknown();
    const Range body = bodies.back().cost;
    const auto loop_cost = [&](std::uint64_t begin, const Range& step_cost, std::uint64_t end) {
      return range.cost + Range::exactly(begin) + iterations * step_cost + Range::exactly(end);
    };
    if (n.text == "all" || n.text == "exists") {
      const Range step_cost{n.text == "all" ? 3U : 4U,
                            Range::sum(n.text == "all" ? 3 : 4, body.max)};
      return make_info(Kind::boolean, loop_cost(0, step_cost, 1));
    }
    if (n.text.starts_with("exists")) {
      return make_info(Kind::boolean, loop_cost(0, body + Range{1, 2}, 2));
    }
    const bool to_map = n.text.starts_with("transformMap");
    Range step_cost = to_map ? body + Range::exactly(n.text == "transformMap" ? 3 : 2)
                             : body + Range::exactly(2 + kListCost);
    if (n.text == "filter") step_cost = body + Range{1, 3 + kListCost};
    if (bodies.size() == 2) step_cost = bodies.front().cost + (step_cost | Range::exactly(1));
    ExprInfo out = make_info(to_map ? Kind::map : Kind::list,
                             loop_cost(to_map ? kMapCost : kListCost, step_cost, 1));
    out.size = iterations;
    const TypePtr any = plain_type(Kind::dyn);
    const Type& from = *range.type;
    if (n.text == "filter") {
      out.type = container_type(Kind::list, {from.inner.empty() ? any : from.inner.front()});
      out.element = range.element;
    } else if (!to_map) {
      out.type = container_type(Kind::list, {bodies.back().type});
      out.element = bodies.back().size_or_unknown();
    } else if (n.text == "transformMap") {
      const TypePtr keys = from.kind == Kind::list ? plain_type(Kind::integer)
                           : from.inner.empty()    ? any
                                                   : from.inner.front();
      out.type = container_type(Kind::map, {keys, bodies.back().type});
      out.element = bodies.back().size_or_unknown();
    } else {
      out.type = bodies.back().type;
    }
    return out;
  }

  // x.optMap(v, f): x.hasValue() ? optional.of(cel.bind(v, x.value(), f)) : optional.none()
  Result<ExprInfo> optional_macro(const Node& n, ExprInfo range) {
    const Kind kind = range.type->kind;
    if (kind != Kind::optional && kind != Kind::dyn) {
      return type_error(n, "found no matching overload for 'hasValue' applied to '" +
                               range.type->text() + ".()'");
    }
    ExprInfo value;
    value.type = kind == Kind::optional ? range.type->inner.front() : plain_type(Kind::dyn);
    locals_.emplace_back(n.names[0], value);
    auto body = run(*n.children[1]);
    locals_.pop_back();
    if (!body) return body;
    const Range found = range.cost + Range::exactly(2 + kListCost) + body->cost;
    return make_info(n.text == "optFlatMap" ? body->type : optional_type(body->type),
                     range.cost + Range::exactly(1) + (found | Range::exactly(1)));
  }

  std::string_view text_;
  const Variables& variables_;
  TypePtr root_;                        // of `self`, or of `device`
  bool select_has_value_size_ = false;  // map.name has the size of the map's values
  std::vector<std::pair<std::string, ExprInfo>> locals_;
};

}  // namespace

Result<Checked> check(std::string_view text, const Variables& variables) {
  std::set<std::string> names;
  for (const auto& [name, type] : variables) names.insert(name);
  std::set<std::string, std::less<>> used;
  SKIFF_TRY(const NodePtr root, parse(text, names, used));
  SKIFF_TRY(ExprInfo result, Checker(text, variables).run(*root));
  return Checked{std::move(result.type), result.cost.max};
}

}  // namespace skiff::api::cel
