// Input for `clang -verify`: the marked lines must be errors, and no others.
#include "skiff/api/editor.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff;
using api::Value;
using api::metav1::ObjectMeta;

Value parse();
api::Document<ObjectMeta> build();

ObjectMeta views(const Value& kept) {
  const ObjectMeta whole(parse());                  // expected-error {{deleted}}
  const ObjectMeta part(parse()["metadata"]);       // expected-error {{temporary}}
  const ObjectMeta built = *build();                // expected-error {{temporary}}
  const auto& text = parse().as_string();           // expected-error {{temporary}}
  const auto items = parse()["items"].items();      // expected-error {{temporary}}
  const auto trimmed = trim(std::string(" x"));     // expected-error {{temporary}}
  const auto parts = split(std::string("x"), ',');  // expected-error {{temporary}}

  const auto& through_views = ObjectMeta(kept).owner_references()[0].name();
  const std::string copied = build()->name();

  const Value local = parse();
  return ObjectMeta(local);  // expected-error {{stack memory}}
}

Task<void> by_value(std::string text);
Task<void> by_view(std::string_view text);
Task<void> by_reference(const std::string& text);
Task<void> by_pointer(const std::string* text);
Task<void> by_typed_view(ObjectMeta metadata);
SKIFF_COPIES_ARGUMENTS Task<void> copying(const std::string& text) { return by_value(text); }

Task<void> tasks(Executor executor, std::string kept) {
  auto view = by_view(std::string("x"));            // expected-error {{temporary}}
  auto reference = by_reference(std::string("x"));  // expected-error {{temporary}}
  auto typed_view = by_typed_view(*build());        // expected-error {{temporary}}
  auto member = Signal(executor).wait();            // expected-error {{temporary}}
  // expected-error@+1 {{temporary}}
  auto closure = [&]() -> Task<void> { co_await by_view(kept); }();

  auto owned = by_value(std::string("x"));
  auto copied = copying(std::string("x"));
  auto borrowed = by_view(kept);
  co_await by_view(std::string("x"));
  co_await std::function<Task<void>(std::string)>(by_value)("x");
}

Task<void> wrapper(std::string text) {
  if (text.empty()) return by_value(std::move(text));
  return by_pointer(&text);  // expected-error {{stack memory}}
}

SKIFF_END_OF_UNIT
