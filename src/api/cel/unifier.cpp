#include "cel/unifier.hpp"

#include <algorithm>

#include "cel/messages.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

bool is_nullable(const Type& t) {
  return t.kind == Kind::object || t.kind == Kind::duration || t.kind == Kind::timestamp ||
         t.kind == Kind::null || t.kind == Kind::optional || is_wrapper(t);
}

}  // namespace

// One level of a recursion over types. False if the limit of steps or of depth is reached.
class Unifier::Step {
 public:
  explicit Step(Unifier& unifier) : unifier_(unifier) {
    constexpr int kMaxTypeDepth = 600;
    unifier_.steps_.spend(++unifier_.depth_ > kMaxTypeDepth ? SIZE_MAX : 1);
  }
  ~Step() { --unifier_.depth_; }
  Step(const Step&) = delete;
  Step& operator=(const Step&) = delete;
  explicit operator bool() const { return !unifier_.exhausted(); }

 private:
  Unifier& unifier_;
};

TypePtr Unifier::variable() {
  return variables_.emplace_back(std::make_shared<Type>(Type{.kind = Kind::parameter}));
}

const TypePtr* Unifier::binding(const Type& variable) const {
  if (variable.kind != Kind::parameter) return nullptr;
  const auto at = bindings_.find(&variable);
  return at != bindings_.end() && at->second ? &at->second : nullptr;
}

bool Unifier::assign(std::span<const TypePtr> from, std::span<const TypePtr> to) {
  undo_.clear();
  if (all_assignable(from, to)) return true;
  for (; !undo_.empty(); undo_.pop_back()) bindings_[undo_.back().first] = undo_.back().second;
  return false;
}

bool Unifier::all_assignable(std::span<const TypePtr> a, std::span<const TypePtr> b) {
  return std::ranges::equal(a, b, [&](const auto& x, const auto& y) { return assignable(x, y); });
}

bool Unifier::assignable(const TypePtr& a, const TypePtr& b) {
  const Step step(*this);
  if (!step) return true;
  if (b->kind == Kind::parameter) {
    if (bind(b, a)) return true;
    if (binding(*b)) return false;
  }
  if (a->kind == Kind::parameter) return bind(a, b);
  if (a->kind == Kind::dyn || b->kind == Kind::dyn) return true;
  if (a->kind == Kind::null) return is_nullable(*b);
  if (b->kind == Kind::null) return is_nullable(*a);
  if (is_wrapper(*a) || is_wrapper(*b)) return a->kind == b->kind;
  return a->kind == b->kind && a->name == b->name &&
         (a->kind == Kind::type || all_assignable(a->inner, b->inner));
}

// A variable that is bound already becomes the more general of both types.
bool Unifier::bind(const TypePtr& variable, const TypePtr& type) {
  if (variable == type) return true;
  const TypePtr before = binding(*variable) ? *binding(*variable) : nullptr;
  if (before && identical(*type, *before)) return true;
  if (before && !assignable(type, before)) return false;
  TypePtr next = before ? most_general(type, before) : type;
  if (occurs(*variable, *next)) return before != nullptr;
  undo_.emplace_back(variable.get(), std::exchange(bindings_[variable.get()], std::move(next)));
  return true;
}

bool Unifier::occurs(const Type& variable, const Type& type) {
  const Step step(*this);
  if (!step || &variable == &type) return true;
  if (const TypePtr* bound = binding(type)) return occurs(variable, **bound);
  return std::ranges::any_of(type.inner, [&](const TypePtr& t) { return occurs(variable, *t); });
}

bool Unifier::identical(const Type& a, const Type& b) {
  const Step step(*this);
  if (!step || &a == &b) return true;
  return a.kind == b.kind && a.kind != Kind::parameter && a.name == b.name &&
         std::ranges::equal(a.inner, b.inner,
                            [&](const auto& x, const auto& y) { return identical(*x, *y); });
}

bool Unifier::is_at_most_as_specific(const Type& a, const Type& b) {
  const Step step(*this);
  if (!step || a.kind == Kind::dyn || a.kind == Kind::parameter) return true;
  if (a.kind != b.kind || a.name != b.name) return false;
  return a.kind == Kind::type ||
         std::ranges::equal(a.inner, b.inner, [&](const auto& x, const auto& y) {
           return is_at_most_as_specific(*x, *y);
         });
}

TypePtr Unifier::most_general(const TypePtr& a, const TypePtr& b) {
  return is_at_most_as_specific(*a, *b) ? a : b;
}

TypePtr Unifier::substitute(const TypePtr& type, bool unbound_is_dyn) {
  const Step step(*this);
  if (!step) return plain_type(Kind::dyn);
  if (const TypePtr* bound = binding(*type)) return substitute(*bound, unbound_is_dyn);
  if (type->kind == Kind::parameter && unbound_is_dyn) return plain_type(Kind::dyn);
  std::vector<TypePtr> inner;
  for (const TypePtr& t : type->inner) inner.push_back(substitute(t, unbound_is_dyn));
  return inner == type->inner ? type : container_type(type->kind, std::move(inner));
}

}  // namespace skiff::api::cel
