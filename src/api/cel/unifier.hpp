// Infers the type variables of one expression, by the rules of cel-go's checker.
#pragma once

#include <span>
#include <unordered_map>
#include <vector>

#include "skiff/api/cel_types.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::api::cel {

// A variable is a Type of the kind `parameter`, identified by its address.
class Unifier {
 public:
  // Types share their parts, so a short expression can build one of exponential size. After
  // `steps`, every type is dyn, and exhausted() is true.
  explicit Unifier(std::size_t steps) : steps_(steps) {}

  TypePtr variable();
  // Whether values of the types `from` may be used as the types `to`. Binds variables only if so.
  bool assign(std::span<const TypePtr> from, std::span<const TypePtr> to);
  bool assign(const TypePtr& from, const TypePtr& to) { return assign({&from, 1}, {&to, 1}); }
  // The less specific of two types that are assignable.
  TypePtr most_general(const TypePtr& a, const TypePtr& b);
  // Replaces the variables that are bound.
  TypePtr current(const TypePtr& type) { return substitute(type, false); }
  // The same; the others become dyn.
  TypePtr final(const TypePtr& type) { return substitute(type, true); }
  bool identical(const Type& a, const Type& b);
  bool exhausted() const { return steps_.exceeded(); }

 private:
  class Step;
  const TypePtr* binding(const Type& variable) const;
  bool assignable(const TypePtr& a, const TypePtr& b);
  bool all_assignable(std::span<const TypePtr> a, std::span<const TypePtr> b);
  bool bind(const TypePtr& variable, const TypePtr& type);
  bool occurs(const Type& variable, const Type& type);
  bool is_at_most_as_specific(const Type& a, const Type& b);
  TypePtr substitute(const TypePtr& type, bool unbound_is_dyn);

  Budget steps_;
  int depth_ = 0;
  std::unordered_map<const Type*, TypePtr> bindings_;  // null while unbound
  std::vector<TypePtr> variables_;                     // so that no address is used twice
  std::vector<std::pair<const Type*, TypePtr>> undo_;  // earlier bindings, during assign()
};

}  // namespace skiff::api::cel
