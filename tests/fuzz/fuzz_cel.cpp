#include "fuzz.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/device_selector.hpp"

using namespace skiff::api;

namespace {

void select_device(std::string_view text) {
  static const Value device = *parse_json(
      R"({"name":"a","attributes":{"cores":{"int":8},"b.test/c":{"string":"x"}},"capacity":{"memory":{"value":"8Gi"}}})");
  const auto selector = DeviceSelector::compile(text);
  if (DeviceSelector::check(text)) {
    SKIFF_ASSERT(selector.has_value(), "what may be stored can be read");
  }
  if (!selector) return;
  const auto once = selector->matches("gpu.test", resourcev1::Device(device));
  const auto again = selector->matches("gpu.test", resourcev1::Device(device));
  SKIFF_ASSERT(once.has_value() == again.has_value(), "a selector does the same twice");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  static const Value object = *parse_json(
      R"({"metadata":{"name":"a","labels":{"a":"b"}},"spec":{"n":3,"l":[1,2,3],"s":"x,y"}})");
  select_device(text);
  const auto program = cel::Program::compile(text, {"object"});
  if (!program) {
    SKIFF_ASSERT(!program.error().message.empty(), "an error says what is wrong");
    return 0;
  }
  cel::Bindings bindings;
  bindings.documents["object"] = &object;
  std::uint64_t budget = 10'000;
  const auto once = program->evaluate(bindings, budget);
  SKIFF_ASSERT(budget <= 10'000, "a budget only shrinks");
  budget = 10'000;
  const auto again = program->evaluate(bindings, budget);
  SKIFF_ASSERT(once.has_value() == again.has_value(), "an expression does the same twice");
  if (once) SKIFF_ASSERT(*once == *again || to_json(*once) == to_json(*again), "and says the same");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "object.spec.l.all(x, x > 0 && x < object.spec.n + 1)",
      "object.spec.s.split(',').map(s, s.upperAscii()).join('-') + '%d'.format([1])",
      "has(object.spec.m) ? object.spec.m[0] : {'a': [1.5, 2u, b'x', null]}.a[1]",
      "cel.bind(x, object.?spec.?n.orValue(0), x * -2 % 3 == 0 || !true)",
      "quantity('1.5Gi').isLessThan(quantity('2G')) && duration('1h') > duration('59m')",
      "object.spec.l.all(x,).join('-')",
      "device.driver == 'gpu.test' && device.attributes['gpu.test'].cores >= 8 && "
      "device.capacity['gpu.test'].memory.isGreaterThan(quantity('1Gi'))",
      "cidr('10.0.0.0/8').containsIP(ip('10.1.2.3')) && url('https://a/b?c=d').getHost() == 'a'"};
  return kSeeds;
}
