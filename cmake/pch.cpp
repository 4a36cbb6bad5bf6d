// The empty source of the targets that only own a precompiled header.
