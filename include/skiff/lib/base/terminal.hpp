// The writer behind all output of commands. It waits for a slow reader, records failures, and keeps
// control characters in untrusted text from acting on the user's terminal (CVE-2021-25743). All
// writes block and are thread-safe. A closed pipe raises SIGPIPE.
#pragma once

#include <cstdio>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff {

// Replaces all control characters except newline and tab. As in kubectl, ESC becomes `^[` and CR
// becomes `\r`. Other C0 controls become `^G` and so on. DEL and C1 controls become `\u009b` and so
// on, which leaves the meaning of JSON unchanged.
std::string escape_controls(std::string_view text);

// Replaces `stdout` and `stderr` by streams that escape everything written to them. They have no
// file descriptor. Call once, before any output and before threads start.
void escape_standard_streams();

// Writes to `stdout` or `stderr` without escaping, and flushes. For a container's output and for
// skiff's own control sequences.
void write_unescaped(std::FILE* stream, std::string_view bytes);

// Writes data that a program may read to `stdout`: escaped on a terminal, else unchanged. Flushes.
void write_data(std::string_view bytes);

// Flushes, and fails with unavailable if any write to `stream` has ever failed.
// cmdutil::run_command() calls it at the end; a command that streams calls it after each piece.
Result<void> flush_output(std::FILE* stream = stdout);

}  // namespace skiff
