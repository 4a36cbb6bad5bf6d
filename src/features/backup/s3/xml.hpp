// Reads the XML of S3 responses with expat: elements and text in UTF-8. Attributes are skipped,
// DTDs are rejected and no tree is built, so the cost is bounded by the input length.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::s3 {

// Called at the end of each element, children first, with its path
// ("ListBucketResult/Contents/Key") and its direct text.
using XmlVisitor = std::function<void(std::string_view path, const std::string& text)>;

// Fails with invalid if malformed or truncated, possibly after some calls to `each`.
Result<void> read_xml(std::string_view text, const XmlVisitor& each);

}  // namespace skiff::s3
