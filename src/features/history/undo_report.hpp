// The text in which `skiff undo` says what it has done. Each report_ function appends to `report`.
#pragma once

#include "commands.hpp"
#include "restore.hpp"
#include "skiff/features/history/undo.hpp"

namespace skiff::history {

// A step that has succeeded; for an update, with its differences.
void report_step(const RestoreStep& step, bool dry_run, UndoReport* report);
// What is not restored. `unread` are the lines about resources that could not be read.
void report_omissions(const std::string& unread, const Omissions& omitted, std::int64_t revision,
                      UndoReport* report);
// `lines` end with a newline. Does nothing if there are none.
void report_warning(const std::string& lines, UndoReport* report);
// Prints the rejections to stderr, and the rest to stdout.
void print_report(const UndoReport& report, const UndoOptions& options);

}  // namespace skiff::history
