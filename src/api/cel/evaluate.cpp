// The CEL interpreter. It charges the cost that cel-go's does, which expands macros into loops, and
// counts a variable with its fields and indexes as one "attribute".
#include <cmath>

#include "cel/check.hpp"
#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "cel/messages.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {

struct VariableCache {
  std::map<std::size_t, Result<Data>> by_index;
};

namespace {

// Lists and maps share their elements, so a few steps can build a value of exponential size. Such
// values are charged for their expanded size before anything traverses them.
constexpr std::size_t kNodeBytes = 64;
constexpr std::size_t kMaxValueBytes = 32U << 20U;

// Adds the expanded size of `d` to `bytes`, but stops beyond kMaxValueBytes.
void add_expanded_size(const Data& d, std::size_t& bytes) {
  if (bytes > kMaxValueBytes) return;
  bytes += kNodeBytes + text_bytes(d);
  if (const auto* json = d.get<Json>()) {
    bytes += json->value->footprint();
  } else if (const auto* list = d.get<List>()) {
    for (const Data& item : *list->items) add_expanded_size(item, bytes);
  } else if (const auto* map = d.get<Map>()) {
    for (const Entry& e : *map->entries) {
      add_expanded_size(e.key, bytes);
      add_expanded_size(e.value, bytes);
    }
  } else if (const auto* optional = d.get<Optional>(); optional && optional->value) {
    add_expanded_size(*optional->value, bytes);
  }
}

void charge_traversal(const Data& d) {
  if (const auto* o = d.get<Optional>(); o && o->value) return charge_traversal(*o->value);
  if (!d.is<List>() && !d.is<Map>()) return;
  std::size_t bytes = 0;
  add_expanded_size(d, bytes);
  WorkMeter::charge(bytes > kMaxValueBytes ? SIZE_MAX : bytes / 4);
}

bool maps_optional(const Node& n) {
  return n.type == Node::Type::macro &&
         (n.macro == Node::Macro::opt_map || n.macro == Node::Macro::opt_flat_map);
}

// An attribute costs one unit besides its steps, unless it starts with a conditional.
bool has_attribute_cost(const Node& n) {
  const auto is_step = [](const Node& x) {
    return x.type == Node::Type::select || x.type == Node::Type::index;
  };
  if (!is_step(n)) return n.type == Node::Type::name;
  const Node* start = &n;
  while (is_step(*start)) start = start->children[0].get();
  return start->type != Node::Type::conditional && !maps_optional(*start);
}

std::optional<std::int64_t> list_index(const Data& key) {
  if (const auto* i = key.get<std::int64_t>()) return *i;
  if (const auto* u = key.get<Unsigned>(); u && u->value <= INT64_MAX)
    return static_cast<std::int64_t>(u->value);
  const auto* d = key.get<double>();
  if (!d || *d != std::trunc(*d) || std::abs(*d) >= 0x1p63) return std::nullopt;
  return static_cast<std::int64_t>(*d);
}

std::string key_text(const Data& key) {
  const Result<std::string> text = scalar_text(key);
  return text ? *text : type_name(key);
}

class Evaluator {
 public:
  // `budget` is that of all expressions. Variables, which have limits of their own, draw on it.
  Evaluator(const Bindings& bindings, std::uint64_t& budget)
      : context_{bindings}, budget_(budget), limit_(std::min(budget, kExpressionBudget)) {}

  void define(std::string_view name, Data value) { locals_.push_back({name, std::move(value)}); }
  std::uint64_t cost() const { return cost_; }

  // Runs `evaluate`, and takes the higher of its cost and its work from the budget.
  template <class F>
  std::invoke_result_t<F> metered(F evaluate) {
    const WorkMeter meter(limit_);
    meter_ = &meter;
    try {
      auto result = evaluate();
      const bool enough = used() <= budget_;
      budget_ -= std::min(used(), budget_);
      if (enough) return result;
    } catch (const WorkMeter::Exceeded&) {
      budget_ -= std::min(limit_, budget_);
    }
    return cost_limit_error();
  }

  // For a result that may be compared or serialized.
  Result<Data> run_traversed(const Node& n) {
    Result<Data> result = run(n);
    if (result && n.type != Node::Type::literal) charge_traversal(*result);
    return result;
  }

  Result<Data> run(const Node& n) {
    if (has_attribute_cost(n)) charge(1);
    return run_part(n);
  }

 private:
  struct Local {
    std::string_view name;
    Result<Data> value;
    std::uint64_t deferred_cost = 0;  // upstream computes the value when it is first used
  };

  std::uint64_t used() const { return std::max(cost_, limit_ - meter_->cost_left()); }

  void charge(std::uint64_t cost) {
    cost_ = Range::sum(cost_, cost);
    if (cost_ > limit_) throw WorkMeter::Exceeded();
  }

  // For a result that is kept in a list or map, which holds its own copy of a string.
  Result<Data> run_stored(const Node& n) {
    Result<Data> result = run(n);
    if (result) WorkMeter::charge(kNodeBytes + text_bytes(*result));
    return result;
  }

  // For a part of an attribute. Each step copies the text that it returns.
  Result<Data> run_part(const Node& n) {
    constexpr std::size_t kStepWork = 32, kStepTime = 64;
    LoopAllowance::charge(kStepTime);
    Result<Data> result = step(n);
    if (const Opaque* invalid = result ? opaque_of(*result, Opaque::Kind::invalid) : nullptr)
      return evaluation_error(invalid->text);
    WorkMeter::charge(kStepWork + n.text.size() +
                      (result ? text_bytes(*result) : result.error().message.size()));
    return result;
  }

  Result<Data> step(const Node& n) {
    using Type = Node::Type;
    switch (n.type) {
      case Type::literal:
        return n.literal;
      case Type::name:
        return name(n.text);
      case Type::select:
      case Type::has:
        return select(n);
      case Type::index:
        return index(n);
      case Type::call:
        return call(n);
      case Type::list:
        return list(n);
      case Type::map:
        return map(n);
      case Type::structure:
        return structure(n);
      case Type::logical_and:
        return logic(n, false);
      case Type::logical_or:
        return logic(n, true);
      case Type::conditional: {
        SKIFF_TRY(const bool outcome, evaluate_bool(*n.children[0]));
        return run_part(*n.children[outcome ? 1 : 2]);
      }
      case Type::macro:
        return macro(n);
    }
    return no_overload();
  }

  Result<Data> name(const std::string& text) {
    for (std::size_t i = locals_.size(); i-- > 0;) {
      if (locals_[i].name != text) continue;
      charge(std::exchange(locals_[i].deferred_cost, 0));
      return locals_[i].value;
    }
    const Bindings& bindings = context_.bindings;
    if (const auto at = bindings.documents.find(text); at != bindings.documents.end()) {
      const Value* value = at->second;
      if (!bindings.optional.contains(text))
        return value ? from_json(*value, bindings.schema) : Data();
      return value ? make_optional(from_json(*value, bindings.schema)) : Data(Optional{});
    }
    if (text == "authorizer" && bindings.authorizer)
      return make_opaque({Opaque::Kind::authorizer, "", {}});
    return evaluation_error("no such attribute(s): " + text);
  }

  bool is_variables_ref(const Node& n) const {
    if (n.type != Node::Type::name || n.text != "variables") return false;
    return std::ranges::count(locals_, n.text, &Local::name) == 0;
  }

  Result<Data> variable(const std::string& name) {
    constexpr std::size_t kMaxDepth = 64;  // of nested variable references; bounds the stack
    const Bindings& bindings = context_.bindings;
    WorkMeter::charge(visible_.size() * sizeof(Variable) / 8);
    const auto at = std::ranges::find(visible_, name, &Variable::name);
    if (at == visible_.end()) return evaluation_error("no such key: " + name);
    const auto index = static_cast<std::size_t>(at - visible_.begin());
    if (!bindings.cache) bindings.cache = std::make_shared<VariableCache>();
    auto& cached = bindings.cache->by_index;
    if (const auto found = cached.find(index); found != cached.end()) return found->second;
    if (depth_ == kMaxDepth)
      return evaluation_error("more than 64 variables depend on one another");
    const std::uint64_t reserved = std::min(used(), budget_);
    std::uint64_t rest = budget_ - reserved;
    Evaluator inner(bindings, rest);
    inner.visible_ = visible_.first(index);
    inner.depth_ = depth_ + 1;
    Result<Data> value = inner.metered([&] { return inner.run(at->program.root()); });
    budget_ = reserved + rest;
    if (!value)
      value = annotate(value.error(), "composited variable \"" + name + "\" fails to evaluate");
    return cached.emplace(index, std::move(value)).first->second;
  }

  Data request_resource() const {
    const AccessRequest& r = context_.bindings.request;
    return make_opaque({Opaque::Kind::authorizer,
                        "",
                        {{"group", r.group},
                         {"resource", r.resource},
                         {"subresource", r.subresource},
                         {"namespace", r.ns},
                         {"name", r.name}}});
  }

  // Replaces an optional by its value. Returns whether it was one.
  static bool unwrap(Data& from) {
    const auto* o = from.get<Optional>();
    if (o) from = o->value ? Data(*o->value) : Data();
    return o != nullptr;
  }

  // The result of a step to `found`, which is null if `from` has nothing at `key`.
  Result<Data> stepped(const Data& from, const Data& key, std::shared_ptr<const Data> found,
                       bool optional) {
    if (const auto* m = from.get<Map>(); m && !found) found = m->default_value;
    if (found || !optional) charge(1);
    if (optional) return found ? make_optional(*found) : Data(Optional{});
    if (found) return *found;
    return evaluation_error((is_list(from) ? "index out of bounds: " : "no such key: ") +
                            key_text(key));
  }

  // A scalar has no fields. Selecting from an optional selects from its value.
  Result<Data> select(const Node& n) {
    const bool tests = n.type == Node::Type::has;
    if (is_variables_ref(*n.children[0])) {
      charge(1);
      SKIFF_TRY(Data value, variable(n.text));
      return tests ? Data(true) : n.optional ? make_optional(std::move(value)) : value;
    }
    SKIFF_TRY(Data from, run_part(*n.children[0]));
    const bool is_none = from.is<Optional>() && !from.get<Optional>()->value;
    const bool optional = unwrap(from) || n.optional;
    if (opaque_of(from, Opaque::Kind::authorizer) && n.text == "requestResource")
      return request_resource();
    if (is_list(from)) return evaluation_error("unsupported index type 'string' in list");
    auto found =
        has_escaped_keys(from) ? lookup(from, Data(unescape(n.text))) : lookup_field(from, n.text);
    if (found && opaque_of(*found, Opaque::Kind::invalid)) return *found;  // has() fails too
    if (!tests) return stepped(from, found ? Data() : Data(n.text), found, optional);
    if (!is_none) charge(1);
    return Data(found || (from.is<Map>() && from.get<Map>()->default_value));
  }

  Result<Data> index(const Node& n) {
    SKIFF_TRY(Data from, run_part(*n.children[0]));
    if (const auto* o = from.get<Optional>(); o && !o->value) return from;
    const bool optional = unwrap(from) || n.optional;
    SKIFF_TRY(const Data key, run_part(*n.children[1]));
    if (!is_index(key)) return evaluation_error("invalid index of type " + type_name(key));
    if (const auto* name = key.get<std::string>(); name && !is_list(from) && has_escaped_keys(from))
      return stepped(from, key, lookup(from, Data(unescape(*name))), optional);
    if (!is_list(from)) return stepped(from, key, lookup(from, key), optional);
    const auto i = list_index(key);
    if (!i) return evaluation_error("unsupported index of type '" + type_name(key) + "' in list");
    const bool inside = *i >= 0 && clamp_size(*i) < size_of(from);
    return stepped(from, key,
                   inside ? std::make_shared<const Data>(item_of(from, clamp_size(*i))) : nullptr,
                   optional);
  }

  bool has_escaped_keys(const Data& map) const {
    return context_.bindings.escaped_keys && map.is<Json>();
  }

  // With a schema, upstream knows the types, though this program may not.
  bool is_ambiguous(const Node& n) const { return n.ambiguous && !context_.bindings.schema; }

  // or() and orValue()
  Result<Data> alternative(const Node& n) {
    SKIFF_TRY(Data first, run(*n.children[0]));
    const auto* o = first.get<Optional>();
    if (o && !o->value) return run(*n.children[1]);
    return o && n.text == "orValue" ? *o->value : first;
  }

  Result<Data> call(const Node& n) {
    if (n.text == "or" || n.text == "orValue") return alternative(n);
    std::vector<Data> arguments;
    for (const NodePtr& child : n.children) {
      SKIFF_TRY(Data a, n.text == "size" ? run(*child) : run_traversed(*child));
      // Methods and named functions may process a string character by character.
      const bool reads_text = std::isalpha(static_cast<unsigned char>(n.text[0])) != 0;
      if (reads_text && n.text != "size") charge_text(text_bytes(a));
      arguments.push_back(std::move(a));
    }
    const bool flat = n.cost >= Cost::order && is_ambiguous(n);
    const Cost cost = flat || (n.method && n.text == "ip") ? Cost::unit : n.cost;
    charge(cost_of_arguments(cost, n.method, arguments));
    if (n.text == "sum" && !n.literal.is_null() && is_list(arguments[0]) &&
        size_of(arguments[0]) == 0)
      return n.literal;
    SKIFF_TRY(Data result, n.function->function(context_, arguments));
    charge(cost_of_result(cost, result));
    return result;
  }

  // The value of the element at `index`; nothing for an optional one without a value.
  Result<std::optional<Data>> element(const Node& n, std::size_t index, bool optional) {
    SKIFF_TRY(Data item, run_stored(*n.children[index]));
    if (!optional) return std::optional(std::move(item));
    const auto* o = item.get<Optional>();
    if (!o) return no_overload();
    return o->value ? std::optional(*o->value) : std::nullopt;
  }

  Result<Data> list(const Node& n) {
    std::vector<Data> out;
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      SKIFF_TRY(auto item, element(n, i, n.optional_elements[i]));
      if (item) out.push_back(std::move(*item));
    }
    charge(kListCost);
    return make_list(std::move(out));
  }

  // Of entries with the same key, the last counts.
  Result<Data> map(const Node& n) {
    std::vector<Entry> out;
    for (std::size_t i = 0; i < n.children.size(); i += 2) {
      SKIFF_TRY(Data key, run_traversed(*n.children[i]));
      SKIFF_TRY(auto value, element(n, i + 1, n.optional_elements[i / 2]));
      std::erase_if(out, [&](const Entry& e) { return equal(e.key, key); });
      if (value) out.push_back({std::move(key), std::move(*value)});
    }
    charge(n.type == Node::Type::map ? kMapCost : kStructCost);
    if (message_type(n.text)) return message_value(n.text, out);
    return make_map(std::move(out));
  }

  Result<Data> structure(const Node& n) {
    if (n.text == "Object" || n.text == "JSONPatch") {
      if (const Result<void> named = validate_type_names(n); !named)
        return evaluation_error("type mismatch: " + named.error().message);
    }
    return map(n);
  }

  Result<bool> evaluate_bool(const Node& n) {
    SKIFF_TRY(const Data d, run(n));
    const bool* b = d.get<bool>();
    if (!b) return no_overload();
    return *b;
  }

  // An operand that determines the result suppresses an error in the other.
  Result<Data> logic(const Node& n, bool decisive) {
    const Result<bool> left = evaluate_bool(*n.children[0]);
    if (left && *left == decisive) return Data(decisive);
    const Result<bool> right = evaluate_bool(*n.children[1]);
    if (right && *right == decisive) return Data(decisive);
    if (left && right) return Data(!decisive);
    return left ? right.error() : left.error();
  }

  // Binds the macro's variables to each element in turn, and calls `each` until it returns false.
  template <class F>
  Result<void> for_each(const Node& n, const Data& range, F&& each) {
    const bool has_two_variables = n.names.size() == 2;
    for (std::size_t i = 0; i < size_of(range); ++i) {
      const Entry e = is_map(range) ? entry_of(range, i)
                                    : Entry{Data(static_cast<std::int64_t>(i)), item_of(range, i)};
      if (has_two_variables) define(n.names[0], e.key);
      // Alone, a variable is an element of a list or a key of a map.
      define(n.names.back(), has_two_variables || is_list(range) ? e.value : e.key);
      const Result<bool> proceed = each(e);
      locals_.erase(locals_.end() - std::ssize(n.names), locals_.end());
      if (!proceed) return proceed.error();
      if (!*proceed) break;
    }
    charge(1);
    return {};
  }

  // all() and exists(), which stop at the first element whose result is `decisive`.
  Result<Data> quantifier(const Node& n, const Data& range, bool decisive) {
    bool decided = false;
    std::optional<Error> failure;  // ignored if another element determines the result
    SKIFF_CHECK(for_each(n, range, [&](const Entry&) -> Result<bool> {
      charge(decisive ? 3 : 2);  // the loop's condition
      if (decided) return false;
      charge(1);
      const auto value = evaluate_bool(*n.children[1]);
      if (!value && !failure) failure = value.error();
      decided = value && *value == decisive;
      return true;
    }));
    if (failure && !decided) return *failure;
    return Data(decided == decisive);
  }

  Result<Data> exists_one(const Node& n, const Data& range) {
    std::uint64_t count = 0;
    SKIFF_CHECK(for_each(n, range, [&](const Entry&) -> Result<bool> {
      SKIFF_TRY(const bool found, evaluate_bool(*n.children[1]));
      count += found ? 1 : 0;
      return true;
    }));
    charge(2 * count + 1);
    return Data(count == 1);
  }

  Result<void> insert_pairs(std::vector<Entry>& entries, const Data& pairs) {
    if (!is_map(pairs)) return no_overload();
    charge(2);
    for (Entry& entry : entries_of(pairs)) {
      if (std::ranges::any_of(entries, [&](const Entry& e) { return equal(e.key, entry.key); }))
        return evaluation_error("insert failed: key " + key_text(entry.key) + " already exists");
      entries.push_back(std::move(entry));
    }
    return {};
  }

  Result<Data> transform(const Node& n, const Data& range) {
    using Macro = Node::Macro;
    const Node& body = *n.children.back();
    std::vector<Data> items;
    std::vector<Entry> entries;
    SKIFF_CHECK(for_each(n, range, [&](const Entry& e) -> Result<bool> {
      if (n.macro == Macro::filter || n.children.size() == 3) {
        SKIFF_TRY(const bool keep, evaluate_bool(*n.children[1]));
        if (!keep) return true;
      }
      if (n.macro == Macro::filter) {
        charge(kListCost + 3);
        items.push_back(is_list(range) ? e.value : e.key);
        return true;
      }
      SKIFF_TRY(Data value, run_stored(body));
      if (n.macro == Macro::to_pairs) {
        SKIFF_CHECK(insert_pairs(entries, value));
      } else if (n.macro == Macro::to_map) {
        charge(3);
        entries.push_back({e.key, std::move(value)});
      } else {
        charge(body.type == Node::Type::literal ? 2 : kListCost + 2);
        items.push_back(std::move(value));
      }
      return true;
    }));
    const bool to_map = n.macro == Macro::to_map || n.macro == Macro::to_pairs;
    return to_map ? make_map(std::move(entries)) : make_list(std::move(items));
  }

  Result<Data> sort_by(const Node& n, const Data& range) {
    if (!is_list(range)) return no_overload();
    SKIFF_TRY(const Data keys, transform(n, range));
    charge(2 + (is_ambiguous(n) ? 1 : cost_of_arguments(Cost::sort, true, {&keys, 1})));
    SKIFF_TRY(std::vector<Data> sorted, sorted_by(items_of(range), items_of(keys)));
    return make_list(std::move(sorted));
  }

  Result<Data> run_with(const Node& n, Result<Data> value, std::uint64_t deferred_cost) {
    locals_.push_back({n.names[0], std::move(value), deferred_cost});
    Result<Data> result = run(*n.children[1]);
    locals_.pop_back();
    return result;
  }

  // Upstream evaluates the optional for hasValue(), and again for value().
  Result<Data> map_optional(const Node& n) {
    const std::uint64_t before = cost_;
    SKIFF_TRY(const Data range, run(*n.children[0]));
    charge(1);
    const auto* o = range.get<Optional>();
    if (!o) return no_overload();
    const std::uint64_t again = cost_ - before;
    if (!o->value || n.macro == Node::Macro::opt_map) charge(1);
    if (!o->value) return range;
    SKIFF_TRY(Data value, run_with(n, *o->value, again));
    return n.macro == Node::Macro::opt_map ? make_optional(std::move(value)) : value;
  }

  Result<Data> macro(const Node& n) {
    using Macro = Node::Macro;
    if (n.macro == Macro::bind) return run_with(n, run(*n.children[0]), 0);
    if (maps_optional(n)) return map_optional(n);
    SKIFF_TRY(const Data range, run(*n.children[0]));
    if (!is_list(range) && !is_map(range)) return no_overload();
    if (n.macro == Macro::all || n.macro == Macro::exists)
      return quantifier(n, range, n.macro == Macro::exists);
    if (n.macro == Macro::exists_one) return exists_one(n, range);
    return n.macro == Macro::sort_by ? sort_by(n, range) : transform(n, range);
  }

  EvalContext context_;
  std::uint64_t& budget_;
  const std::uint64_t limit_;
  std::uint64_t cost_ = 0;
  const WorkMeter* meter_ = nullptr;  // during metered()
  std::span<const Variable> visible_ = context_.bindings.variables;
  std::size_t depth_ = 0;
  std::vector<Local> locals_;
};

}  // namespace

Result<Value> Program::evaluate(const Bindings& bindings, std::uint64_t& budget) const {
  Evaluator evaluator(bindings, budget);
  return evaluator.metered([&]() -> Result<Value> {
    SKIFF_TRY(const Data data, evaluator.run_traversed(*root_));
    if (const bool* verdict = data.get<bool>()) return Value(*verdict);
    return to_json_value(data);
  });
}

Evaluation evaluate_tree(const Node& root, const Bindings& bindings, std::uint64_t& budget,
                         std::string_view name, Data value) {
  Evaluator evaluator(bindings, budget);
  if (!name.empty()) evaluator.define(name, std::move(value));
  Result<Data> result = evaluator.metered([&] { return evaluator.run(root); });
  return {std::move(result), evaluator.cost()};
}

std::string as_message(const Result<Value>& result) {
  constexpr std::size_t kMaxMessageBytes = 5 * 1024;
  const std::string_view text = result ? skiff::trim(result->as_string()) : "";
  return text.size() > kMaxMessageBytes || text.find('\n') != std::string_view::npos
             ? ""
             : std::string(text);
}

}  // namespace skiff::api::cel
