// DNS packets, from pods and from other servers; resolv.conf.
#include "fuzz.hpp"
#include "message.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"

using namespace skiff;
using namespace std::string_view_literals;

namespace {

void check_names(const dns::Message& m) {
  for (const auto* records : {&m.answer, &m.authority, &m.additional}) {
    for (const dns::Record& r : *records) {
      SKIFF_ASSERT(!r.name.empty() && r.name.size() <= 255, "a name has a wire form");
      SKIFF_ASSERT(dns::is_subdomain(r.name, std::string(1, '\0')), "a name ends in the root");
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view packet(reinterpret_cast<const char*>(data), size);
  for (const std::string& server : sys::parse_resolv_conf(packet).servers) {
    SKIFF_ASSERT(!server.empty(), "a server has an address");
  }
  const auto message = dns::parse_message(packet);
  if (!message) return 0;
  check_names(*message);
  (void)dns::text_of(message->question.name);
  const std::string whole = dns::encode(*message);
  const auto again = dns::parse_message(whole);
  SKIFF_ASSERT(again.has_value(), "what was written is well formed");
  if (!again->truncated || message->truncated) {
    SKIFF_ASSERT(dns::encode(*again) == whole, "a message reads back the same");
  }
  const std::string small = dns::encode(*message, 512);
  SKIFF_ASSERT(small.size() <= 512, "a datagram's limit holds");
  SKIFF_ASSERT(dns::parse_message(small).has_value(), "a short one is well formed too");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      // web.default.svc.cluster.local A, with EDNS
      "\x12\x34\x01\x00\0\x01\0\0\0\0\0\x01\x03web\x07"
      "default\x03svc\x07"
      "cluster\x05local\0\0\x01\0\x01\0\0\x29\x10\0\0\0\x80\0\0\0"sv,
      // www.example.com CNAME example.com, A 192.0.2.1, with compressed names
      "\x12\x34\x81\x80\0\x01\0\x02\0\0\0\0\x03www\x07"
      "example\x03"
      "com\0\0\x01\0\x01\xc0\x0c\0\x05\0\x01\0\0\0\x3c\0\x02\xc0\x10\xc0\x10\0\x01"
      "\0\x01\0\0\0\x3c\0\x04\xc0\0\x02\x01"sv,
      // a NXDOMAIN with an SOA record
      "\0\x01\x81\x83\0\x01\0\0\0\x01\0\0\x01x\0\0\x01\0\x01\0\0\x06\0\x01\0\0\0"
      "\x05\0\x16\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0\x04\0\0\0\x05"sv,
      "nameserver 192.0.2.1\nsearch a.example\n",
  };
  return kSeeds;
}
