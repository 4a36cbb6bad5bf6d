// Fuzzes the output templates of `skiff kubectl`.
#include "fuzz.hpp"
#include "output.hpp"

using namespace skiff;
using namespace skiff::kubectl;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  static const api::Value object =
      *api::parse_json(R"({"items":[{"metadata":{"name":"a"}},{"b":[1,2]}],"c":"x"})");
  if (size < 4096) (void)execute_jsonpath(std::string(text), object);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string_view kSeeds[] = {
      "{range .items[*]}{.metadata.name}{\"\\n\"}{end}{$.c}{@}",
  };
  return kSeeds;
}
