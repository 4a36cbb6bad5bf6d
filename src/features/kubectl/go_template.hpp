// -o go-template: the language of Go's text/template, with kubectl's function base64decode.
//
// Left out: define, template, block, break and continue, and the functions call, exists, html, js,
// slice and urlquery. A template that uses them is refused.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubectl {

// Both fail with bad_request.
Result<void> check_go_template(std::string_view text);
Result<std::string> execute_go_template(std::string_view text, const api::Value& document);

}  // namespace skiff::kubectl
