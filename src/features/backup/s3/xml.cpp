#include "s3/xml.hpp"

#include <expat.h>

#include <fmt/format.h>
#include <memory>
#include <utility>
#include <vector>
#include "skiff/lib/base/text.hpp"

namespace skiff::s3 {
namespace {

constexpr std::size_t kMaxDepth = 32;

// The state of expat's callbacks.
struct XmlReader {
  struct OpenElement {
    std::size_t parent_path_length;
    std::string text;
  };
  XML_Parser parser;
  const XmlVisitor& each;
  std::string path = {};
  std::vector<OpenElement> open = {};
  const char* refusal = nullptr;  // why a callback stopped the parser

  void refuse(const char* reason) {
    refusal = reason;
    XML_StopParser(parser, XML_FALSE);
  }

  static XmlReader& from(void* self) { return *static_cast<XmlReader*>(self); }

  static void start_element(void* self, const char* name, const char** /*attributes*/) {
    XmlReader& reader = from(self);
    reader.open.push_back({reader.path.size(), ""});
    if (!reader.path.empty()) reader.path += '/';
    reader.path += name;
    if (reader.open.size() > kMaxDepth) reader.refuse("elements are nested too deeply");
  }

  static void end_element(void* self, const char* /*name*/) {
    XmlReader& reader = from(self);
    reader.each(reader.path, reader.open.back().text);
    reader.path.resize(reader.open.back().parent_path_length);
    reader.open.pop_back();
  }

  static void characters(void* self, const char* text, int size) {
    from(self).open.back().text.append(text, static_cast<std::size_t>(size));
  }

  // Only a DTD can declare entities, which could expand without bound.
  static void start_doctype(void* self, const char*, const char*, const char*, int) {
    from(self).refuse("a DTD is not allowed");
  }
};

}  // namespace

Result<void> read_xml(std::string_view text, const XmlVisitor& each) {
  if (!std::in_range<int>(text.size())) return invalid("the response's XML is too long");
  // expat would detect UTF-16 in spite of the encoding that it is given.
  if (text.find('\0') != text.npos) return invalid("the response is not XML in UTF-8");
  const std::unique_ptr<XML_ParserStruct, void (*)(XML_Parser)> parser(XML_ParserCreate("UTF-8"),
                                                                       XML_ParserFree);
  SKIFF_ENSURE(parser != nullptr, "expat is out of memory");
  XmlReader reader{parser.get(), each};
  XML_SetUserData(parser.get(), &reader);
  XML_SetElementHandler(parser.get(), XmlReader::start_element, XmlReader::end_element);
  XML_SetCharacterDataHandler(parser.get(), XmlReader::characters);
  XML_SetStartDoctypeDeclHandler(parser.get(), XmlReader::start_doctype);
  // Servers send spaces while they complete an upload, some even before the XML declaration.
  text = trim(text);
  if (XML_Parse(parser.get(), text.data(), static_cast<int>(text.size()), XML_TRUE) ==
      XML_STATUS_OK)
    return {};
  const char* cause =
      reader.refusal != nullptr ? reader.refusal : XML_ErrorString(XML_GetErrorCode(parser.get()));
  return invalid(fmt::format("the response is not valid XML: {}", cause));
}

}  // namespace skiff::s3
