// The CEL type checker. It decides as cel-go's does, which expands macros into loops first.
#include "cel/check.hpp"

#include "cel/lexer.hpp"
#include "cel/messages.hpp"
#include "cel/unifier.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::cel {
namespace {

// The fields of these are checked when the configuration is applied.
bool is_apply_configuration(std::string_view type) {
  return type == "Object" || type.starts_with("Object.");
}

// Within an object that a mutation applies, each type is named after the path of its field.
Result<void> expect_type_names(const Node& n, const std::string& expected) {
  using T = Node::Type;
  if (n.type == T::structure && is_apply_configuration(n.text)) {
    if (n.text != expected)
      return bad_request(fmt::format("the type '{}' should be named '{}'", n.text, expected));
    for (std::size_t i = 0; i < n.children.size(); i += 2)
      SKIFF_CHECK(expect_type_names(*n.children[i + 1],
                                    n.text + "." + *n.children[i]->literal.get<std::string>()));
  } else if (n.type == T::list || n.type == T::map || n.type == T::conditional) {
    for (const NodePtr& child : n.children) SKIFF_CHECK(expect_type_names(*child, expected));
  } else if (n.type == T::macro && n.macro == Node::Macro::to_list) {
    return expect_type_names(*n.children.back(), expected);
  }
  return {};
}

using Kind = Type::Kind;

std::string display_name(std::string_view function, std::size_t arguments) {
  if (function == "in") return "@in";
  if (function == "[]") return "_[_]";
  if (function == "[?]") return "_[?_]";
  if (function == "?:") return "_?_:_";
  if (std::isalpha(static_cast<unsigned char>(function.front())) != 0 || function.front() == '@')
    return std::string(function);
  return (arguments == 1 ? "" : "_") + std::string(function) + "_";
}

Kind kind_of(const Data& literal) {
  if (literal.is_null()) return Kind::null;
  if (literal.is<bool>()) return Kind::boolean;
  if (literal.is<std::int64_t>()) return Kind::integer;
  if (literal.is<Unsigned>()) return Kind::uinteger;
  if (literal.is<double>()) return Kind::number;
  return literal.is<Bytes>() ? Kind::bytes : Kind::string;
}

// The type that a name such as `int` or `google.protobuf.Timestamp` stands for, or null.
TypePtr type_named(std::string_view name) {
  constexpr std::pair<std::string_view, std::string_view> kNames[] = {
      {"bool", "bool"},
      {"int", "int"},
      {"uint", "uint"},
      {"double", "double"},
      {"string", "string"},
      {"bytes", "bytes"},
      {"list", "list(dyn)"},
      {"map", "map(dyn, dyn)"},
      {"null_type", "null"},
      {"type", "type"},
      {"optional_type", "optional"},
      {"google.protobuf.Duration", "duration"},
      {"google.protobuf.Timestamp", "timestamp"},
      {"net.IP", "ip"},
      {"net.CIDR", "cidr"}};
  for (const auto& [known, spelling] : kNames)
    if (known == name) return parse_type(spelling);
  return name == "google.protobuf.Empty" ? message_type(name)->value : nullptr;
}

// 0.1.0 accepted the name of a library as a value.
bool is_library_name(std::string_view name) {
  constexpr std::string_view kNames[] = {"cel",      "math",   "sets", "lists",    "strings",
                                         "optional", "format", "ip",   "jsonpatch"};
  return std::ranges::count(kNames, name) > 0;
}

class Checker {
 public:
  Checker(std::string_view text, const Variables& variables, std::optional<Extension> extension)
      : text_(text), variables_(variables), extension_(extension) {}

  Analysis analyze(Node& root) {
    run(root);
    for (auto& [node, resolution] : out_.nodes) resolution.type = types_.final(resolution.type);
    for (const auto& [at, error] : errors_) {
      if (out_.error) {
        out_.error->message += "\n" + error.message;
      } else {
        out_.error = error;
      }
    }
    if (types_.exhausted()) out_.error = error_at(text_, 0, "the types are too complex");
    return std::move(out_);
  }

 private:
  TypePtr run(Node& n) {
    StepLimit::check_time();
    TypePtr type = check_node(n);
    return out_.nodes[&n].type = std::move(type);
  }

  TypePtr check_node(Node& n) {
    using T = Node::Type;
    switch (n.type) {
      case T::literal:
        return plain_type(kind_of(n.literal));
      case T::name:
        return name(n);
      case T::select:
      case T::has:
        return select(n);
      case T::index:
        return resolve(n, n.optional ? "[?]" : "[]", false, operands(n));
      case T::call:
        return call(n);
      case T::list:
      case T::map:
        return aggregate(n);
      case T::structure:
        return structure(n);
      case T::logical_and:
      case T::logical_or:
        for (const NodePtr& operand : n.children) expect_bool(*operand);
        return plain_type(Kind::boolean);
      case T::conditional:
        return resolve(n, "?:", false, operands(n));
      case T::macro:
        return macro(n);
    }
    return dyn_;
  }

  // Returns dyn, with which checking continues.
  TypePtr fail(const Node& n, std::string_view reason) {
    if (error_bytes_.exceeded()) return dyn_;
    Error error = error_at(text_, n.at, reason);
    error_bytes_.spend(error.message.size());
    errors_.emplace(n.at, std::move(error));
    return dyn_;
  }
  static std::string undeclared_message(std::string_view name) {
    return fmt::format("undeclared reference to '{}' (in container '')", name);
  }
  void note_undeclared(const Node& n) {
    if (!out_.undeclared) out_.undeclared = error_at(text_, n.at, undeclared_message(n.text));
  }
  std::string show(const TypePtr& type) { return types_.final(type)->text(); }
  bool allows(Extension extension) const { return !extension_ || extension_ == extension; }

  std::vector<TypePtr> operands(const Node& n) {
    std::vector<TypePtr> out;
    for (const NodePtr& child : n.children) out.push_back(run(*child));
    return out;
  }

  void expect_bool(Node& n) {
    const TypePtr type = run(n);
    if (!types_.assign(type, plain_type(Kind::boolean)))
      fail(n, "expected type 'bool' but found '" + show(type) + "'");
  }

  static TypePtr type_literal(Node& n, std::string name, TypePtr type) {
    n.type = Node::Type::literal;
    n.literal = Data(TypeName{std::move(name)});
    n.children.clear();
    return container_type(Kind::type, {std::move(type)});
  }

  TypePtr name(Node& n) {
    for (std::size_t i = locals_.size(); i-- > 0;)
      if (locals_[i].first == n.text) return locals_[i].second;
    if (const auto variable = variables_.find(n.text); variable != variables_.end()) {
      out_.used.insert(n.text);
      return variable->second;
    }
    if (TypePtr type = type_named(n.text)) return type_literal(n, n.text, std::move(type));
    if (!is_library_name(n.text)) note_undeclared(n);
    return fail(n, undeclared_message(n.text));
  }

  TypePtr field(const Node& n, const TypePtr& from, const std::string& name) {
    if (from->kind == Kind::map) return from->inner.back();
    if (from->kind == Kind::parameter) types_.assign(dyn_, from);
    if (from->kind == Kind::parameter || from->kind == Kind::dyn) return dyn_;
    if (from->kind != Kind::object)
      return fail(n, "type '" + show(from) + "' does not support field selection");
    if (is_apply_configuration(from->name)) return dyn_;
    auto at = from->fields.find(name);
    if (at == from->fields.end()) at = from->fields.find(declared_name(name));
    return at != from->fields.end() ? at->second : fail(n, "undefined field '" + name + "'");
  }

  // Selecting from an optional yields an optional.
  TypePtr select(Node& n) {
    std::string qualified = qualified_name(n);
    if (qualified == "google.protobuf.NullValue.NULL_VALUE") {
      n.type = Node::Type::literal;
      n.literal = Data(std::int64_t{0});
      n.children.clear();
      return plain_type(Kind::integer);
    }
    if (TypePtr type = type_named(qualified))
      return type_literal(n, std::move(qualified), std::move(type));
    const TypePtr from = types_.current(run(*n.children[0]));
    if (qualified == "authorizer.requestResource" && from->kind == Kind::object)
      return parse_type("resourcecheck");
    const bool from_optional = from->kind == Kind::optional;
    TypePtr type = field(n, from_optional ? from->inner.front() : from, n.text);
    if (n.type == Node::Type::has) return plain_type(Kind::boolean);
    return from_optional || n.optional ? optional_type(std::move(type)) : type;
  }

  bool is_available(const Signature& s) const {
    if (s.entry->scope == Scope::stored) return !extension_;
    for (const auto& [library, releases] : kLaterLibraries)
      if (s.entry->scope == library) return !extension_ || releases.in_effect();
    return s.entry->scope != Scope::mutation || allows(Extension::mutation);
  }

  // Replaces the type parameters A and B of a signature by `variables`, which it creates.
  TypePtr instantiate(const TypePtr& type, std::array<TypePtr, 2>& variables) {
    if (type->kind == Kind::parameter) {
      TypePtr& variable = variables[type->name == "A" ? 0 : 1];
      return variable ? variable : (variable = types_.variable());
    }
    if (type->inner.empty()) return type;
    std::vector<TypePtr> inner;
    for (const TypePtr& t : type->inner) inner.push_back(instantiate(t, variables));
    return container_type(type->kind, std::move(inner));
  }

  // Records the overloads that match. The result is dyn if theirs differ.
  TypePtr resolve(const Node& n, std::string_view function, bool method,
                  const std::vector<TypePtr>& arguments) {
    std::vector<const Signature*> matching;
    std::vector<TypePtr> expected;
    TypePtr result;
    bool declared = false;
    for (const Signature& s : signatures_of(function)) {
      if (!is_available(s)) continue;
      declared = true;
      if (s.method != method || s.arguments.size() != arguments.size()) continue;
      std::array<TypePtr, 2> variables;
      expected.clear();
      for (const TypePtr& t : s.arguments) expected.push_back(instantiate(t, variables));
      if (!types_.assign(arguments, expected)) continue;
      matching.push_back(&s);
      const TypePtr type = types_.current(instantiate(s.result, variables));
      result = !result || types_.identical(*result, *type) ? type : dyn_;
    }
    out_.nodes[&n].overloads = std::move(matching);
    if (result) return result;
    if (error_bytes_.exceeded()) return dyn_;
    if (!declared) return fail(n, undeclared_message(function));
    std::string given = method ? show(arguments.front()) + ".(" : "(";
    for (std::size_t i = method ? 1 : 0; i < arguments.size(); ++i)
      given += (given.ends_with('(') ? "" : ", ") + show(arguments[i]);
    return fail(n, fmt::format("found no matching overload for '{}' applied to '{})'",
                               display_name(function, arguments.size()), given));
  }

  bool is_ambiguous(const Node& n) {
    const auto is_standard = [](const Signature* s) { return s->entry->scope != Scope::stored; };
    return std::ranges::count_if(out_.nodes[&n].overloads, is_standard) > 1;
  }

  TypePtr call(Node& n) {
    n.function = find_function(n.text, n.method, n.children.size() - (n.method ? 1 : 0));
    if (!n.function) note_undeclared(n);
    TypePtr type = resolve(n, n.text, n.method, operands(n));
    n.cost = cost_of(n.text);
    n.ambiguous = is_ambiguous(n);
    if (n.text == "sum") {
      n.literal = zero_value(type->kind);
      out_.depends_on_types = out_.depends_on_types || n.ambiguous;
    }
    return type;
  }

  // The type of the element at `index`, or of its value if it is marked with `?`.
  TypePtr element(const Node& n, std::size_t index, bool optional) {
    Node& child = *n.children[index];
    TypePtr type = run(child);
    if (!optional) return type;
    if (type->kind == Kind::optional) return type->inner.front();
    return fail(child,
                fmt::format("expected type 'optional_type({0})' but found '{0}'", show(type)));
  }

  // validate_literals() rejects elements of different types, where that applies.
  TypePtr aggregate(const Node& n) {
    const std::size_t width = n.type == Node::Type::list ? 1 : 2;
    std::vector<TypePtr> inner(width);
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      const TypePtr next = element(n, i, i % width == width - 1 && n.optional_elements[i / width]);
      TypePtr& common = inner[i % width];
      if (!common)
        common = next;
      else
        common = types_.assign(common, next) ? types_.most_general(common, next) : dyn_;
    }
    for (TypePtr& type : inner)
      if (!type) type = types_.variable();
    return container_type(width == 1 ? Kind::list : Kind::map, std::move(inner));
  }

  TypePtr structure(const Node& n) {
    const auto message = message_type(n.text);
    const bool is_patch = n.text == "JSONPatch";
    const bool is_mutation = is_patch || is_apply_configuration(n.text);
    if (!message && !(is_mutation && allows(Extension::mutation)))
      fail(n, undeclared_message(n.text));
    const TypePtr type = message    ? message->fields
                         : is_patch ? json_patch_type()
                                    : object_type(n.text);
    for (std::size_t i = 0; i < n.children.size(); i += 2) {
      Node& key = *n.children[i];
      run(key);
      const std::string& name = *key.literal.get<std::string>();
      const TypePtr given = element(n, i + 1, n.optional_elements[i / 2]);
      const TypePtr expected = field(key, type, name);
      if (!types_.assign(expected, given))
        fail(key, fmt::format("expected type of field '{}' is '{}' but provided type is '{}'", name,
                              show(expected), show(given)));
    }
    return message ? message->value : type;
  }

  TypePtr macro(Node& n) {
    using Macro = Node::Macro;
    if (n.macro == Macro::bind && !allows(Extension::device_selector))
      fail(n, undeclared_message("cel"));
    const TypePtr range = types_.current(run(*n.children[0]));
    const std::size_t before = locals_.size();
    TypePtr out;
    if (n.macro == Macro::bind) {
      locals_.emplace_back(n.names[0], range);
      out = run(*n.children[1]);
    } else if (n.macro == Macro::opt_map || n.macro == Macro::opt_flat_map) {
      out = optional_macro(n, range);
    } else {
      declare_loop_variables(n, range);
      out = loop(n, range);
      n.ambiguous = is_ambiguous(n);
    }
    locals_.resize(before);
    return types_.current(out);
  }

  TypePtr optional_macro(const Node& n, const TypePtr& range) {
    resolve(n, "hasValue", true, {range});
    locals_.emplace_back(n.names[0], resolve(n, "value", true, {range}));
    TypePtr present = run(*n.children[1]);
    if (n.macro == Node::Macro::opt_map) present = optional_type(std::move(present));
    return resolve(n, "?:", false,
                   {plain_type(Kind::boolean), present, optional_type(types_.variable())});
  }

  void declare_loop_variables(const Node& n, const TypePtr& range) {
    const bool is_list = range->kind == Kind::list, typed = is_list || range->kind == Kind::map;
    if (range->kind == Kind::parameter)
      types_.assign(dyn_, range);
    else if (!typed && range->kind != Kind::dyn)
      fail(*n.children[0], "expression of type '" + show(range) +
                               "' cannot be range of a comprehension (must be list, map, or "
                               "dynamic)");
    const TypePtr first = typed ? range->inner.front() : dyn_;
    const bool has_index = is_list && n.names.size() == 2;
    locals_.emplace_back(n.names[0], has_index ? plain_type(Kind::integer) : first);
    if (n.names.size() == 2) locals_.emplace_back(n.names[1], typed ? range->inner.back() : dyn_);
  }

  TypePtr loop(const Node& n, const TypePtr& range) {
    using Macro = Node::Macro;
    const TypePtr variable = locals_[locals_.size() - n.names.size()].second;
    const bool is_quantifier =
        n.macro == Macro::all || n.macro == Macro::exists || n.macro == Macro::exists_one;
    if (is_quantifier || n.macro == Macro::filter || n.children.size() == 3)
      expect_bool(*n.children[1]);
    if (is_quantifier) return plain_type(Kind::boolean);
    if (n.macro == Macro::filter) return container_type(Kind::list, {variable});
    const TypePtr body = run(*n.children.back());
    if (n.macro == Macro::to_map) return container_type(Kind::map, {variable, body});
    if (n.macro == Macro::to_pairs) {
      const TypePtr map = container_type(Kind::map, {types_.variable(), types_.variable()});
      return resolve(n, "cel.@mapInsert", false, {map, body});
    }
    TypePtr list = container_type(Kind::list, {body});
    if (n.macro != Macro::sort_by) return list;
    return resolve(n, "@sortByAssociatedKeys", true, {range, list});
  }

  static constexpr std::size_t kTypeStepsPerByte = 64, kMinTypeSteps = 100'000;
  static constexpr std::size_t kMaxErrorBytes = 8192;  // each error quotes its line

  std::string_view text_;
  const Variables& variables_;
  std::optional<Extension> extension_;
  const TypePtr dyn_ = plain_type(Kind::dyn);
  Unifier types_{kMinTypeSteps + kTypeStepsPerByte * text_.size()};
  std::vector<std::pair<std::string_view, TypePtr>> locals_;
  std::multimap<std::size_t, Error> errors_;  // by position
  Budget error_bytes_{kMaxErrorBytes};
  Analysis out_;
};

}  // namespace

Analysis infer_types(std::string_view text, Node& root, const Variables& variables,
                     std::optional<Extension> extension) {
  return Checker(text, variables, extension).analyze(root);
}

Result<void> validate_type_names(const Node& root) {
  const bool is_structure = root.type == Node::Type::structure;
  if (is_structure && root.text == "Object") return expect_type_names(root, root.text);
  for (const NodePtr& child : root.children) {
    const bool is_patch_value =
        is_structure && root.text == "JSONPatch" && child->type == Node::Type::structure;
    SKIFF_CHECK(is_patch_value ? expect_type_names(*child, child->text)
                               : validate_type_names(*child));
  }
  return {};
}

}  // namespace skiff::api::cel
