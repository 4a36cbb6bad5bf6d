// Go templates (package text/template) with the functions that kubectl adds.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::kubectl::gotemplate {

// Fails with bad_request if `text` is not a valid template.
Result<void> check(std::string_view text);
// Executes the template `text`. Missing keys print as "<no value>". Nesting, steps and output are
// limited; all errors are bad_request.
Result<std::string> execute(std::string_view text, const api::Value& data);

}  // namespace skiff::kubectl::gotemplate
