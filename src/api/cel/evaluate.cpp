// The CEL interpreter.
#include "cel/functions.hpp"
#include "cel/syntax.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {

struct VariableCache {
  std::map<std::size_t, Result<Data>> by_index;
};

namespace {

constexpr std::size_t kMaxExpressionBytes = 16 * 1024;

// Lists and maps share their elements, so a few steps can build a value of exponential size. Such
// values are charged for their expanded size before anything traverses them.
constexpr std::size_t kNodeBytes = 64;
constexpr std::size_t kMaxValueBytes = 32U << 20U;
constexpr std::size_t kTraversedBytesPerCost = 1024;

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

bool charge_traversal(EvalContext& context, const Data& d) {
  if (const auto* o = d.get<Optional>()) return !o->value || charge_traversal(context, *o->value);
  if (!d.is<List>() && !d.is<Map>()) return true;
  std::size_t bytes = 0;
  add_expanded_size(d, bytes);
  WorkMeter::charge(bytes / 4);
  return context.charge_cost(bytes > kMaxValueBytes ? context.budget + 1
                                                    : bytes / kTraversedBytesPerCost);
}

class Evaluator {
 public:
  Evaluator(const Bindings& bindings, std::uint64_t& budget) : context_{bindings, budget} {}

  void define(std::string name, Data value) {
    locals_.emplace_back(std::move(name), std::move(value));
  }

  // For a result that may be compared or serialized.
  Result<Data> run_traversed(const Node& n) {
    Result<Data> result = run(n);
    if (result && !charge_traversal(context_, *result)) return cost_limit_error();
    return result;
  }

  // For a result that is kept in a list or map, which holds its own copy of a string.
  Result<Data> run_stored(const Node& n) {
    Result<Data> result = run(n);
    if (result && !context_.charge_cost(text_bytes(*result) / kNodeBytes))
      return cost_limit_error();
    return result;
  }

  // Each step copies the text that it returns.
  Result<Data> run(const Node& n) {
    if (!context_.charge_cost(1)) return cost_limit_error();
    Result<Data> result = step(n);
    WorkMeter::charge(n.text.size() +
                      (result ? text_bytes(*result) : result.error().message.size()));
    return result;
  }

 private:
  Result<Data> step(const Node& n) {
    using Type = Node::Type;
    switch (n.type) {
      case Type::literal:
        return n.literal;
      case Type::name:
        return name(n.text);
      case Type::select:
        return select(n);
      case Type::has:
        return has(n);
      case Type::index:
        return index(n);
      case Type::call:
        return call(n);
      case Type::list:
        return list(n);
      case Type::map:
      case Type::structure:
        return map(n);
      case Type::logical_and:
        return logic(n, false);
      case Type::logical_or:
        return logic(n, true);
      case Type::conditional: {
        SKIFF_TRY(const Data condition, run(*n.children[0]));
        const bool* outcome = condition.get<bool>();
        if (!outcome) return no_overload();
        return run(*n.children[*outcome ? 1 : 2]);
      }
      case Type::macro:
        return macro(n);
      case Type::bind: {
        SKIFF_TRY(Data value, run(*n.children[0]));
        locals_.emplace_back(n.names[0], std::move(value));
        auto result = run(*n.children[1]);
        locals_.pop_back();
        return result;
      }
    }
    return no_overload();
  }

  static std::shared_ptr<const Data> or_default(std::shared_ptr<const Data> found,
                                                const Data& map) {
    const auto* m = map.get<Map>();
    return found || !m ? found : m->default_value;
  }

  Result<Data> name(const std::string& text) {
    for (std::size_t i = locals_.size(); i-- > 0;) {
      if (locals_[i].first == text) return locals_[i].second;
    }
    const auto document = context_.bindings.documents.find(text);
    if (document != context_.bindings.documents.end()) {
      const Value* value = document->second;
      if (!context_.bindings.optional.contains(text))
        return value ? from_json(*value, context_.bindings.schema) : Data();
      return value ? make_optional(from_json(*value, context_.bindings.schema)) : Data(Optional{});
    }
    if (text == "authorizer" && context_.bindings.authorizer) {
      return make_opaque({Opaque::Kind::authorizer, "", {}});
    }
    return Data(TypeName{text});
  }

  bool is_variables_ref(const Node& n) const {
    if (n.type != Node::Type::name || n.text != "variables") return false;
    return std::ranges::none_of(locals_, [&](const auto& local) { return local.first == n.text; });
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
    Evaluator inner(bindings, context_.budget);
    inner.visible_ = visible_.first(index);
    inner.depth_ = depth_ + 1;
    Result<Data> value = inner.run(at->program.root());
    if (!value)
      value = annotate(value.error(), "composited variable \"" + name + "\" fails to evaluate");
    return cached.emplace(index, std::move(value)).first->second;
  }

  // Selecting from an optional selects from its value, and yields an optional.
  Result<Data> select(const Node& n) {
    if (is_variables_ref(*n.children[0])) {
      SKIFF_TRY(Data value, variable(n.text));
      return n.optional ? make_optional(std::move(value)) : value;
    }
    SKIFF_TRY(Data from, run(*n.children[0]));
    const bool optional = n.optional || from.is<Optional>();
    if (const auto* o = from.get<Optional>()) {
      if (!o->value) return from;
      from = Data(*o->value);
    }
    if (opaque_of(from, Opaque::Kind::authorizer) && n.text == "requestResource") {
      const AccessRequest& r = context_.bindings.request;
      return make_opaque({Opaque::Kind::authorizer,
                          "",
                          {{"group", r.group},
                           {"resource", r.resource},
                           {"subresource", r.subresource},
                           {"namespace", r.ns},
                           {"name", r.name}}});
    }
    if (!is_map(from) && !from.is_null()) return no_overload();
    const auto found = or_default(lookup_field(from, n.text), from);
    if (optional) return found ? make_optional(*found) : Data(Optional{});
    if (!found) return evaluation_error("no such key: " + n.text);
    return *found;
  }

  Result<Data> has(const Node& n) {
    if (is_variables_ref(*n.children[0])) {
      SKIFF_CHECK(variable(n.text));
      return Data(true);
    }
    SKIFF_TRY(Data from, run(*n.children[0]));
    if (const auto* o = from.get<Optional>()) {
      if (!o->value) return Data(false);
      from = Data(*o->value);
    }
    if (!is_map(from) && !from.is_null()) return no_overload();
    return Data(lookup_field(from, n.text) != nullptr);
  }

  Result<Data> index(const Node& n) {
    SKIFF_TRY(Data from, run(*n.children[0]));
    SKIFF_TRY(const Data key, run_traversed(*n.children[1]));
    const bool optional = n.optional || from.is<Optional>();
    if (const auto* o = from.get<Optional>()) {
      if (!o->value) return from;
      from = Data(*o->value);
    }
    std::shared_ptr<const Data> found;
    if (is_map(from)) {
      found = or_default(lookup(from, key), from);
    } else if (is_list(from)) {
      const auto* i = key.get<std::int64_t>();
      if (!i) return no_overload();
      if (*i >= 0 && clamp_size(*i) < size_of(from)) {
        found = std::make_shared<const Data>(item_of(from, clamp_size(*i)));
      }
    } else {
      return no_overload();
    }
    if (optional) return found ? make_optional(*found) : Data(Optional{});
    if (found) return *found;
    return evaluation_error((is_map(from) ? "no such key: " : "index out of bounds: ") +
                            to_json(to_json_value(key)));
  }

  Result<Data> call(const Node& n) {
    std::vector<Data> arguments;
    for (const NodePtr& child : n.children) {
      SKIFF_TRY(Data a, n.text == "size" ? run(*child) : run_traversed(*child));
      // Methods and named functions may process a string character by character.
      constexpr std::size_t kWorkPerCharacter = 8;
      const bool reads_text = std::isalpha(static_cast<unsigned char>(n.text[0])) != 0;
      if (reads_text && n.text != "size") WorkMeter::charge(kWorkPerCharacter * text_bytes(a));
      arguments.push_back(std::move(a));
    }
    const std::size_t count = arguments.size() - (n.method ? 1 : 0);
    const Function function = find_function(n.text, n.method, count);
    if (!function) return no_overload();
    return function(context_, arguments);
  }

  Result<Data> list(const Node& n) {
    std::vector<Data> out;
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      SKIFF_TRY(Data item, run_stored(*n.children[i]));
      if (n.optional_elements[i]) {
        const auto* o = item.get<Optional>();
        if (!o) return no_overload();
        if (o->value) out.push_back(*o->value);
      } else {
        out.push_back(std::move(item));
      }
    }
    return make_list(std::move(out));
  }

  Result<Data> map(const Node& n) {
    std::vector<Entry> out;
    for (std::size_t i = 0; i < n.children.size(); i += 2) {
      SKIFF_TRY(Data key, run_traversed(*n.children[i]));
      SKIFF_TRY(Data value, run_stored(*n.children[i + 1]));
      if (n.optional_elements[i / 2]) {
        const auto* o = value.get<Optional>();
        if (!o) return no_overload();
        if (!o->value) continue;
        value = Data(*o->value);
      }
      for (const Entry& e : out) {
        if (equal(e.key, key)) {
          return evaluation_error("Failed with repeated key: " + to_json(to_json_value(key)));
        }
      }
      out.push_back({std::move(key), std::move(value)});
    }
    return make_map(std::move(out));
  }

  // An operand that determines the result suppresses an error in the other.
  Result<Data> logic(const Node& n, bool decisive) {
    const auto left = run(*n.children[0]);
    if (!left && left.error().code == Code::too_large) return left;
    const bool* l = left ? left->get<bool>() : nullptr;
    if (l && *l == decisive) return Data(decisive);
    const auto right = run(*n.children[1]);
    if (!right && right.error().code == Code::too_large) return right;
    const bool* r = right ? right->get<bool>() : nullptr;
    if (r && *r == decisive) return Data(decisive);
    if (l && r) return Data(!decisive);
    if (!left) return left;
    return right ? Result<Data>(no_overload()) : right;
  }

  // Binds the macro's variables to each element in turn, and calls `each` until it returns false.
  template <class F>
  Result<void> for_each(const Node& n, const Data& range, F&& each) {
    const bool has_two_variables = n.names.size() == 2;
    for (std::size_t i = 0; i < size_of(range); ++i) {
      const Entry e = is_map(range) ? entry_of(range, i)
                                    : Entry{Data(static_cast<std::int64_t>(i)), item_of(range, i)};
      const std::size_t before = locals_.size();
      if (has_two_variables) locals_.emplace_back(n.names[0], e.key);
      // Alone, a variable is an element of a list or a key of a map.
      locals_.emplace_back(n.names.back(), has_two_variables || is_list(range) ? e.value : e.key);
      const auto proceed = each(e);
      locals_.resize(before);
      if (!proceed) return proceed.error();
      if (!*proceed) break;
    }
    return {};
  }

  Result<bool> evaluate_bool(const Node& n) {
    SKIFF_TRY(const Data d, run(n));
    const bool* b = d.get<bool>();
    if (!b) return no_overload();
    return *b;
  }

  Result<Data> quantifier(const Node& n, const Data& range) {
    const Node& body = *n.children[1];
    const bool all = n.text == "all";
    const bool exists = n.text == "exists";
    std::size_t count = 0;
    bool decided = false;
    std::optional<Error> failure;  // ignored if another element determines the result
    SKIFF_CHECK(for_each(n, range, [&](const Entry&) -> Result<bool> {
      const auto value = evaluate_bool(body);
      if (!value) {
        if (value.error().code == Code::too_large || (!all && !exists)) return value.error();
        failure = value.error();
        return true;
      }
      if (*value) ++count;
      decided = (all && !*value) || (exists && *value);
      return !decided;
    }));
    if (decided) return Data(exists);
    if (failure) return *failure;
    if (all || exists) return Data(all);
    return Data(count == 1);
  }

  Result<Data> transform(const Node& n, const Data& range) {
    const bool filter = n.text == "filter";
    const bool has_condition = n.children.size() == 3;
    const bool to_map = n.text.starts_with("transformMap");
    std::vector<Data> items;
    std::vector<Entry> entries;
    SKIFF_CHECK(for_each(n, range, [&](const Entry& e) -> Result<bool> {
      if (has_condition || filter) {
        SKIFF_TRY(const bool keep, evaluate_bool(*n.children[1]));
        if (!keep) return true;
      }
      if (filter) {
        items.push_back(is_list(range) ? e.value : e.key);
        return true;
      }
      SKIFF_TRY(Data value, run_stored(*n.children.back()));
      if (n.text == "transformMapEntry") {
        for (Entry& entry : entries_of(value)) entries.push_back(std::move(entry));
      } else if (to_map) {
        entries.push_back({e.key, std::move(value)});
      } else {
        items.push_back(std::move(value));
      }
      return true;
    }));
    return to_map ? make_map(std::move(entries)) : make_list(std::move(items));
  }

  Result<Data> sort_by(const Node& n, const Data& range) {
    if (!is_list(range)) return no_overload();
    std::vector<Data> items = items_of(range);
    if (!charge_pairs(context_, items)) return cost_limit_error();
    std::vector<Data> keys;
    SKIFF_CHECK(for_each(n, range, [&](const Entry&) -> Result<bool> {
      SKIFF_TRY(keys.emplace_back(), run_stored(*n.children[1]));
      return true;
    }));
    SKIFF_TRY(std::vector<Data> sorted, sorted_by(std::move(items), keys));
    return make_list(std::move(sorted));
  }

  Result<Data> macro(const Node& n) {
    SKIFF_TRY(Data range, run(*n.children[0]));
    if (n.text == "optMap" || n.text == "optFlatMap") {
      const auto* o = range.get<Optional>();
      if (!o) return no_overload();
      if (!o->value) return range;
      locals_.emplace_back(n.names[0], *o->value);
      auto value = run(*n.children[1]);
      locals_.pop_back();
      if (!value || n.text == "optFlatMap") return value;
      return make_optional(std::move(*value));
    }
    if (n.text == "sortBy") return sort_by(n, range);
    if (!is_list(range) && !is_map(range)) return no_overload();
    const bool is_quantifier = n.text == "all" || n.text.starts_with("exists");
    return is_quantifier ? quantifier(n, range) : transform(n, range);
  }

  EvalContext context_;
  std::span<const Variable> visible_ = context_.bindings.variables;
  std::size_t depth_ = 0;
  std::vector<std::pair<std::string, Data>> locals_;
};

// Takes the higher of the evaluation's cost and its work from `budget`.
template <class F>
std::invoke_result_t<F> metered(std::uint64_t& budget, F evaluate) {
  const WorkMeter meter(budget);
  std::invoke_result_t<F> result = cost_limit_error();
  try {
    result = evaluate();
  } catch (const WorkMeter::Exceeded&) {
    budget = 0;
  }
  budget = std::min(budget, meter.cost_left());
  return result;
}

}  // namespace

Result<Program> Program::compile(std::string_view text, const std::set<std::string>& variables) {
  if (text.size() > kMaxExpressionBytes)
    return evaluation_error("the expression is longer than 16 KB");
  Program out;
  out.text_ = text;
  SKIFF_TRY(out.root_, parse(text, variables, out.used_));
  return out;
}

Result<Value> Program::evaluate(const Bindings& bindings, std::uint64_t& budget) const {
  std::uint64_t limit = std::min(budget, kExpressionBudget);
  budget -= limit;
  Result<Value> result = metered(limit, [&]() -> Result<Value> {
    SKIFF_TRY(const Data data, Evaluator(bindings, limit).run_traversed(*root_));
    return to_json_value(data);
  });
  budget += limit;
  return result;
}

Result<Data> evaluate_with(const Node& root, const std::string& name, Data value,
                           std::uint64_t& budget) {
  const Bindings none;
  Evaluator evaluator(none, budget);
  evaluator.define(name, std::move(value));
  return metered(budget, [&] { return evaluator.run(root); });
}

std::string as_message(const Result<Value>& result) {
  constexpr std::size_t kMaxMessageBytes = 5 * 1024;
  const std::string_view text = result ? trim(result->as_string()) : "";
  return text.size() > kMaxMessageBytes || text.find('\n') != std::string_view::npos
             ? ""
             : std::string(text);
}

bool Program::uses(std::string_view variable) const { return used_.contains(variable); }

}  // namespace skiff::api::cel
