// A minimal XML reader for S3 responses: elements and text only. Attributes are skipped, DTDs are
// rejected and no tree is built, so the cost is bounded by the input length.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "skiff/base/result.hpp"

namespace skiff::s3 {

// Hears of every element when it ends, those inside another before it: the names that lead to it
// ("ListBucketResult/Contents/Key"), and the text directly in it.
using XmlVisitor = std::function<void(std::string_view path, const std::string& text)>;

// invalid when it is none, or cut short; `each` may have heard of some elements then.
Result<void> read_xml(std::string_view text, const XmlVisitor& each);

// `text` with what has a meaning in XML written as entities.
std::string xml_escape(std::string_view text);

}  // namespace skiff::s3
