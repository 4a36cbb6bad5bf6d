// Fuzzes what `skiff kubectl` reads from pods and users: archives, frames, templates.
#include "channel_client.hpp"
#include "fuzz.hpp"
#include "output.hpp"
#include "tar.hpp"

using namespace skiff;
using namespace skiff::kubectl;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  static const api::Value object =
      *api::parse_json(R"({"items":[{"metadata":{"name":"a"}},{"b":[1,2]}],"c":"x"})");
  std::uint64_t promised = 0;
  std::uint64_t got = 0;
  TarReader reader(
      [&](const TarEntry& e) -> Result<void> {
        SKIFF_ASSERT(got <= promised, "an entry has no more bytes than it says");
        promised = e.size;
        got = 0;
        return {};
      },
      [&](std::string_view bytes) -> Result<void> {
        got += bytes.size();
        SKIFF_ASSERT(got <= promised, "an entry has no more bytes than it says");
        return {};
      });
  (void)reader.feed(text);
  std::string buffer(text);
  for (auto frame = take_frame(buffer); frame && *frame; frame = take_frame(buffer)) {
  }
  if (size < 4096) (void)fill_template(std::string(text), object);
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string file = [] {
    TarEntry e;
    e.name = std::string(200, 'n');
    e.size = 5;
    return tar_header(e) + "hello" + std::string(tar_padding(5), '\0');
  }();
  static const std::string_view kSeeds[] = {
      file,
      std::string_view("\x82\x03\x01hi\x82\x7e\x00\x02xy", 13),
      "{range .items[*]}{.metadata.name}{\"\\n\"}{end}{$.c}{@}",
  };
  return kSeeds;
}
