// Fuzzes CNI configurations and plugin results.
#include "cni_documents.hpp"
#include "fuzz.hpp"

using namespace skiff;
using namespace skiff::network;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::string reason = cni::error_message(text, "");
  SKIFF_ASSERT(!reason.empty() && reason.size() < 1000 && api::is_utf8(reason),
               "it fits into an event");
  const auto document = api::parse_json(text);
  if (!document) return 0;
  if (const auto config = cni::parse_config(text)) {
    for (const cni::Plugin& plugin : config->plugins) {
      const api::Value notified = cni::request(*config, plugin, *document, *document);
      SKIFF_ASSERT(notified["type"].as_string().find('/') == std::string::npos, "no path is run");
      SKIFF_ASSERT(notified["name"] == (*document)["name"], "all plugins are of one network");
    }
  }
  if (const auto address = cni::address_of(*document, true); address && address->second) {
    SKIFF_ASSERT(address->address.v6 && !address->second->v6, "one of each family, in order");
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      R"({"cniVersion":"1.0.0","name":"n","plugins":[{"type":"a","capabilities":{"name":true}}]})",
      R"({"cniVersions":["0.4.0","9.0.0"],"name":"n","type":"bridge"})",
      R"({"interfaces":[{"name":"eth0"}],"ips":[{"interface":0,"address":"10.0.0.2/24"}]})",
      R"({"ip4":{"ip":"10.0.0.2/24"},"ip6":{"ip":"fd00::2/64"}})",
      R"({"code":7,"msg":"no","details":"not at all"})"};
  return kSeeds;
}
