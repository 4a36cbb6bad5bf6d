// Result's ownership of its value and its error.
#include "skiff/lib/base/result.hpp"

#include <catch2/catch_test_macros.hpp>

namespace result_test {

using namespace skiff;
using Shared = Result<std::shared_ptr<int>>;

static_assert(!std::is_copy_constructible_v<Result<std::unique_ptr<int>>>);
static_assert(!std::is_constructible_v<Result<bool>, Result<void>>);
static_assert(!std::is_constructible_v<Result<void>, Result<int>>);
static_assert(!std::is_convertible_v<std::string_view, Result<std::string>>);

TEST_CASE("assigning a Result replaces its value or error") {
  const auto value = std::make_shared<int>();
  for (const bool had_value : {false, true}) {
    for (const bool gets_value : {false, true}) {
      Shared target = had_value ? Shared(value) : invalid("old");
      const Shared source = gets_value ? Shared(value) : invalid("new");
      target = source;
      CHECK(target.has_value() == gets_value);
      CHECK(target.error().message == (gets_value ? "" : "new"));
      CHECK(value.use_count() == (gets_value ? 3 : 1));
    }
  }
  CHECK(value.use_count() == 1);
}

TEST_CASE("a failed Result remains failed after a move") {
  Shared source = invalid("cause");
  Shared target = std::move(source);
  CHECK(source.has_error());
  target = target.error();
  CHECK(target.error().message == "cause");
  CHECK_THROWS_AS(target.value(), std::logic_error);
}

TEST_CASE("a Result converts as its value does") {
  CHECK(*Result<std::string>(Result<const char*>("text")) == "text");
  CHECK(Result<bool>(Result<int>(invalid("cause"))).error().message == "cause");
}

}  // namespace result_test
