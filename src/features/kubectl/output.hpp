// kubectl output: tables and the -o formats.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::kubectl {

using Row = std::vector<std::string>;

// Columns as kubectl aligns them: three spaces apart, none narrower than six. `widths` is what they
// had before and grows, for rows that follow later.
std::string columns(const std::vector<Row>& rows, std::vector<std::size_t>* widths = nullptr);

// Whether -o asks for documents, and not for a table.
bool prints_documents(const std::string& format);
// Returns the format for render() from -o and --template, and reads the files of the -file formats.
// Fails if the format or its template is invalid.
Result<std::string> resolve_format(const std::string& output, const std::string& template_flag);
// `document` (an object, or a List) as `format` has it: json, yaml, name, jsonpath=TEMPLATE,
// go-template=TEMPLATE, custom-columns=NAME:PATH,... JSON and YAML leave managed fields out unless
// `managed`. bad_request, in kubectl's words, for what is no format.
Result<std::string> render(const std::string& format, const api::Value& document,
                           bool managed = false, bool headers = true);

// JSON as Go writes maps: with sorted members and escaped HTML characters.
std::string go_json(const api::Value& value, int indent = 0);

// kubectl's templates (documentation, "JSONPath Support"): text, {.paths}, {range}...{end}.
Result<std::string> fill_template(const std::string& text, const api::Value& document);

}  // namespace skiff::kubectl
