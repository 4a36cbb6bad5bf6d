// Keeps control characters in untrusted text from acting on the user's terminal (CVE-2021-25743).
#pragma once

#include <cstdio>
#include <string>
#include <string_view>

namespace skiff {

// Replaces all control characters except newline and tab. As in kubectl, ESC becomes `^[` and CR
// becomes `\r`. Other C0 controls become `^G` and so on. DEL and C1 controls become `\u009b` and so
// on, which leaves the meaning of JSON unchanged.
std::string escape_controls(std::string_view text);

// Replaces `stdout` and `stderr` by streams that escape everything written to them. They have no
// file descriptor. Call once, before any output and before threads start.
void escape_standard_streams();

// Writes to `stdout` or `stderr` without escaping, and flushes. For a container's output and for
// skiff's own control sequences. Returns false, with errno set, on failure.
bool write_unescaped(std::FILE* stream, std::string_view bytes);

// Writes data that a program may read to `stdout`: escaped on a terminal, else unchanged. Flushes,
// and returns false, with errno set, on failure.
bool write_data(std::string_view bytes);

}  // namespace skiff
