// The CEL function library.
#pragma once

#include <span>
#include <string_view>

#include "cel/data.hpp"
#include "cel/syntax.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/loop_allowance.hpp"

namespace skiff::api::cel {

// The evaluation context passed to functions.
struct EvalContext {
  const Bindings& bindings;
};

// Charges `count` elements that a function creates, where upstream's cost does not bound them.
inline void charge_elements(std::size_t count) {
  WorkMeter::charge(clamp_product(count, WorkMeter::kPerCostUnit));
}
// The same for text that it builds.
inline void charge_text(std::size_t bytes) {
  constexpr std::size_t kWorkPerByte = 8;
  WorkMeter::charge(clamp_product(bytes, kWorkPerByte));
}

// For a method, the receiver is the first argument.
using Arguments = std::span<const Data>;
using Function = Result<Data> (*)(EvalContext& context, Arguments arguments);

// Which expressions may call a function.
enum class Scope : std::uint8_t {
  all,
  // Libraries that new expressions may use only in the releases of kLaterLibraries.
  formats,
  selectors,
  versions,
  lists,
  mutation,  // those of Extension::mutation, and stored ones
  stored,    // Kubernetes lacks it, but 0.1.0 had it
};

// Kubernetes allows a library in new expressions one release after it can evaluate it.
inline constexpr std::pair<Scope, Releases> kLaterLibraries[] = {
    {Scope::formats, Releases::since(32)},
    {Scope::selectors, Releases::since(32)},
    {Scope::versions, Releases::since(34)},
    {Scope::lists, Releases::since(35)},
};

struct FunctionEntry {
  std::string_view name;
  // Gets as many arguments as one of the signatures has, but of any types. Null for what only
  // the type checker resolves.
  Function function;
  // "(int, int) int" for functions, "string.(string) bool" for methods, with ";" between. A and B
  // are type parameters; T is each of the types in `each` in turn.
  std::string_view signatures;
  std::string_view each = "";
  Scope scope = Scope::all;
  std::size_t max_arguments = 0;  // set if `function` takes more than the signatures list
};

// The function tables, for the type checker and the evaluator. A name may have several rows.
std::span<const FunctionEntry> operator_functions();  // operators.cpp
std::span<const FunctionEntry> time_functions();      // times.cpp
std::span<const FunctionEntry> text_functions();      // functions_text.cpp
std::span<const FunctionEntry> list_functions();      // functions_list.cpp
std::span<const FunctionEntry> quantity_functions();  // functions_quantity.cpp
std::span<const FunctionEntry> url_functions();       // functions_url.cpp
std::span<const FunctionEntry> net_functions();       // functions_net.cpp
std::span<const FunctionEntry> access_functions();    // functions_access.cpp

struct Evaluation {
  Result<Data> result;
  std::uint64_t cost = 0;  // upstream's; the budget is charged more if the work was higher
};
// Evaluates an AST, optionally with one variable that is not a document.
Evaluation evaluate_tree(const Node& root, const Bindings& bindings, std::uint64_t& budget,
                         std::string_view name = "", Data value = {});

// Null if no function (or method) has this name and number of arguments, the receiver not counted.
const FunctionEntry* find_function(std::string_view name, bool method, std::size_t arguments);

inline Error no_overload() {
  return make_error(Code::bad_request, kNoOverload, "no such overload");
}
inline Error cost_limit_error() {
  return {Code::too_large, "operation cancelled: actual cost limit exceeded"};
}
// A semantic version in a device's attribute or a quantity in its capacity, as a value.
Result<Data> semver_of(const std::string& text);
Result<Data> quantity_of(const std::string& text);
// The order of two semantic versions or two quantities.
std::optional<int> compare_opaque(const Opaque& a, const Opaque& b);
// The length of the pattern that upstream takes a named format to have.
std::uint64_t format_pattern_size(const Data& format);
// The items in the order of their keys. Keys must be of one type that has an order.
Result<std::vector<Data>> sorted_by(std::vector<Data> items, const std::vector<Data>& keys);
inline Error evaluation_error(std::string reason) { return {Code::bad_request, std::move(reason)}; }

template <Opaque::Kind kind>
struct OpaqueOf {
  const Opaque& value;
  const Opaque* operator->() const { return &value; }
};

// The parameter types of typed(): an alternative of Data, any Data, the items of a list, OpaqueOf.
template <class T>
struct Parameter {
  static bool accepts(const Data& d) { return d.is<T>(); }
  static const T& from(const Data& d) { return *d.get<T>(); }
};
template <>
struct Parameter<Data> {
  static bool accepts(const Data&) { return true; }
  static const Data& from(const Data& d) { return d; }
};
template <>
struct Parameter<std::vector<Data>> {
  static bool accepts(const Data& d) { return is_list(d); }
  static std::vector<Data> from(const Data& d) { return items_of(d); }
};
template <Opaque::Kind kind>
struct Parameter<OpaqueOf<kind>> {
  static bool accepts(const Data& d) { return opaque_of(d, kind) != nullptr; }
  static OpaqueOf<kind> from(const Data& d) { return {*opaque_of(d, kind)}; }
};

template <class... T, std::size_t... i>
Result<Data> call_typed(Result<Data> (*f)(EvalContext&, T...), EvalContext& context, Arguments a,
                        std::index_sequence<i...>) {
  if (!(Parameter<std::decay_t<T>>::accepts(a[i]) && ...)) return no_overload();
  return f(context, Parameter<std::decay_t<T>>::from(a[i])...);
}
template <class... T>
constexpr auto parameter_indexes(Result<Data> (*)(EvalContext&, T...)) {
  return std::index_sequence_for<T...>();
}

// Makes a Function of `f`, which has one parameter for each argument. Arguments of other types fail
// with no_overload().
template <auto f>
Result<Data> typed(EvalContext& context, Arguments a) {
  return call_typed(f, context, a, parameter_indexes(f));
}

}  // namespace skiff::api::cel
