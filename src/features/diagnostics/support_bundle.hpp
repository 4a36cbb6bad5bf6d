// What a support bundle keeps of API documents: numbers, times, and the strings that are listed as
// harmless. Any other string becomes kOmitted, and a field that the schema lacks is dropped.
#pragma once

#include "public_text.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::diagnostics {

// Both add the names that they keep to `text`, so that later messages may mention them.

api::Value harmless_object(const api::Value& object, const api::Type& type, PublicText& text);
// For /version and /skiff/v1/status, which have no schema.
api::Value harmless_report(const api::Value& report, PublicText& text);

}  // namespace skiff::diagnostics
