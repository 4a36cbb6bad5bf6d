// kubectl output: tables, the -o formats and errors.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubectl {

using Row = std::vector<std::string>;

// Aligns columns as kubectl does: three spaces apart, and at least six wide. `widths` carries the
// column widths from one call to the next, and only grows.
std::string format_table(std::vector<Row> rows, std::vector<std::size_t>* widths = nullptr);

// The items of a List, or else the document itself.
std::span<const api::Value> items_of(const api::Value& document);

// Whether -o asks for documents, and not for a table.
bool prints_documents(const std::string& format);
// Returns the format for render() from -o and --template, and reads the file of a template.
// Fails if the format or its template is invalid.
Result<std::string> resolve_format(const std::string& output, const std::string& template_flag);
// Formats `document` (an object, or a List) as json, yaml, kyaml, name, jsonpath=TEMPLATE,
// go-template=TEMPLATE or custom-columns=NAME:PATH,... JSON and YAML omit managedFields unless
// `show_managed_fields`. Fails with bad_request and kubectl's message for an unknown format.
Result<std::string> render(const std::string& format, api::Value document,
                           bool show_managed_fields = false, bool headers = true);

// JSON as Go writes maps: with sorted members and escaped HTML characters.
std::string go_json(api::Value value, int indent = 0);

// kubectl's templates (documentation, "JSONPath Support"): text, {.paths}, {range}...{end}.
Result<std::string> execute_jsonpath(const std::string& text, const api::Value& document);

// As kubectl: "Error from server (NotFound): pods "x" not found" for what the server refused, and
// "error: ..." for a wrong command. Causes that the message lacks follow on lines of their own.
std::string error_line(const Error& error);

}  // namespace skiff::kubectl
