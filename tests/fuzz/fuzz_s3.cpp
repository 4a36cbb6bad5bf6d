// Fuzzes S3 responses and settings.
#include "fuzz.hpp"
#include "s3/bucket.hpp"
#include "s3/settings.hpp"
#include "s3/xml.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff;
using namespace skiff::s3;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  std::size_t notified = 0;
  const XmlVisitor each = [&](std::string_view path, const std::string& inside) {
    SKIFF_ASSERT(!path.empty(), "an element has a name");
    notified += inside.size();
  };
  const auto read = read_xml(text, each);
  SKIFF_ASSERT(notified <= size, "an answer does not grow");
  SKIFF_ASSERT(read || !read.error().message.empty(), "an error says what is wrong");
  std::string back;
  const XmlVisitor take = [&](std::string_view, const std::string& inside) { back = inside; };
  std::string printable(text);  // XML cannot hold arbitrary bytes
  std::erase_if(printable, [](char c) { return c < ' ' || c > '~'; });
  SKIFF_ASSERT(read_xml("<a>" + xml_escape(printable) + "</a>", take) && back == printable,
               "what is escaped comes back");
  const Error error = error_from_response(403, std::string(text), "s3://bucket");
  for (const char c : error.message) {
    SKIFF_ASSERT(static_cast<unsigned char>(c) >= ' ', "a terminal can show it");
  }
  SKIFF_ASSERT(error.message.size() < 1000, "and it is not long");
  if (const auto place = ObjectUrl::parse(text)) {
    SKIFF_ASSERT(!place->bucket.empty() && place->bucket.find('/') == std::string::npos,
                 "a bucket");
  }
  if (const auto who = parse_credentials(text, "default")) {
    SKIFF_ASSERT(!who->key_id.empty() && !who->secret.empty(), "credentials are whole");
  }
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "<Error><Code>NoSuchKey</Code><Message>x &amp; y</Message><Region>r</Region></Error>",
      "<?xml version=\"1.0\"?><a b=\"c\"><![CDATA[d]]><!-- e --><f/>&#x20AC;</a>",
      "s3://bucket/folder/name.age",
      "[default]\naws_access_key_id = a\naws_secret_access_key = b\n"};
  return kSeeds;
}
